// An organisation's sign-in for tests: `oidc-provider` over TLS, with a form that asks for no password.
//
// The argument is a JSON file: `issuer`, `certificate`, `key`, `secret`, `back` and `people`, the claims by subject. Those
// are read again at each use. Every start has a new signing key.
//
// With `thin` the ID token has no claims about the person, which UserInfo gives. `clientKey` names a PEM file: the client then
// has to authenticate by `private_key_jwt`. `acr` is the assurance level of every sign-in.

import { createPublicKey, generateKeyPairSync, randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import { text } from "node:stream/consumers";

import Provider from "oidc-provider";

const read = () => JSON.parse(readFileSync(process.argv[2], "utf8"));
const settings = read();
const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });

const FORM = `<!DOCTYPE html><html lang="en"><title>Staff</title><form method="post">
<label>Subject <input name="subject"></label> <label>Method <input name="method"></label>
<button>Log in</button></form>`;

const client = { client_id: "tributary", redirect_uris: [settings.back], post_logout_redirect_uris: [new URL("/", settings.back).href] };
if (settings.clientKey) {
  const keys = [createPublicKey(readFileSync(settings.clientKey)).export({ format: "jwk" })];
  Object.assign(client, { token_endpoint_auth_method: "private_key_jwt", jwks: { keys } });
} else {
  client.client_secret = settings.secret;
}

const page = (body) => `<!DOCTYPE html><html lang="en"><title>Staff</title>${body}`;
const rpInitiatedLogout = {
  logoutSource: (context, form) => {
    const button = '<input type="hidden" name="logout" value="yes"><button>Log out</button></form>';
    context.body = page(form.replace("</form>", button));
  },
  postLogoutSuccessSource: (context) => { context.body = page("Logged out"); },
};

const provider = new Provider(settings.issuer, {
  clients: [client],
  acrValues: settings.acr ? [settings.acr] : [],
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  claims: { openid: ["sub", "amr"], profile: ["preferred_username", "groups"], email: ["email", "email_verified"] },
  conformIdTokenClaims: Boolean(settings.thin),
  // Its own forms and its page for errors load fonts from elsewhere.
  features: { devInteractions: { enabled: false }, rpInitiatedLogout },
  renderError: (context, out) => { context.body = out; },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, ...read().people[sub] }) }),
});

async function logIn(request, response) {
  if (request.method === "GET") {
    response.setHeader("content-type", "text/html");
    return response.end(FORM);
  }
  const form = new URLSearchParams(await text(request));
  const accountId = form.get("subject");
  if (!(accountId in read().people)) {
    return provider.interactionFinished(request, response, { error: "access_denied", error_description: "not staff" });
  }
  const grant = new provider.Grant({ accountId, clientId: "tributary" });
  grant.addOIDCScope("openid profile email");
  const result = { login: { accountId, amr: [form.get("method")], acr: settings.acr }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

const rest = provider.callback();
const tls = { cert: readFileSync(settings.certificate), key: readFileSync(settings.key) };
createServer(tls, (request, response) => (request.url.startsWith("/interaction/") ? logIn : rest)(request, response))
  .listen(Number(new URL(settings.issuer).port), "127.0.0.1", () => console.log("the provider serves"));
