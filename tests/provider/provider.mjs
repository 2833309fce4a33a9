// An organisation's sign-in for tests: `oidc-provider` over TLS, with a form that asks for no password.
//
// The argument is a JSON file: `issuer`, `certificate`, `key`, `secret`, `back` and `people`, the claims by subject. Those
// are read again at each use. Every start has a new signing key.

import { generateKeyPairSync, randomUUID } from "node:crypto";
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

const provider = new Provider(settings.issuer, {
  clients: [{ client_id: "tributary", client_secret: settings.secret, redirect_uris: [settings.back] }],
  jwks: { keys: [{ ...key, kid: randomUUID() }] },
  cookies: { keys: [randomUUID()] },
  pkce: { required: () => true },
  claims: { openid: ["sub", "amr"], profile: ["preferred_username", "groups"] },
  conformIdTokenClaims: false,
  // Its own forms and its page for errors load fonts from elsewhere.
  features: { devInteractions: { enabled: false } },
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
  grant.addOIDCScope("openid profile");
  const result = { login: { accountId, amr: [form.get("method")] }, consent: { grantId: await grant.save() } };
  return provider.interactionFinished(request, response, result);
}

const rest = provider.callback();
const tls = { cert: readFileSync(settings.certificate), key: readFileSync(settings.key) };
createServer(tls, (request, response) => (request.url.startsWith("/interaction/") ? logIn : rest)(request, response))
  .listen(Number(new URL(settings.issuer).port), "127.0.0.1", () => console.log("the provider serves"));
