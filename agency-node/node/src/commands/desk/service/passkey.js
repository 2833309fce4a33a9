// When a `data-passkey` form is submitted, creates or uses a passkey and adds the authenticator's response to the form.
// The server verifies everything; binary values travel as hexadecimal text.
"use strict";

const fromHex = (text) => Uint8Array.from(text.match(/../g) ?? [], (pair) => parseInt(pair, 16));
const toHex = (buffer) => Array.from(new Uint8Array(buffer), (byte) => byte.toString(16).padStart(2, "0")).join("");

async function create(options, challenge) {
  const credential = await navigator.credentials.create({
    publicKey: {
      challenge,
      rp: { id: options.relyingParty, name: "Tributary desk" },
      // Reusing a user ID would overwrite an earlier passkey that the node's operator has yet to register.
      user: { id: crypto.getRandomValues(new Uint8Array(16)), name: options.steward, displayName: options.steward },
      pubKeyCredParams: options.algorithms.split(" ").map((alg) => ({ type: "public-key", alg: Number(alg) })),
      authenticatorSelection: { userVerification: "required", residentKey: "preferred" },
      attestation: "none",
    },
  });
  const response = credential.response;
  return {
    credential_id: toHex(credential.rawId),
    public_key: toHex(response.getPublicKey()),
    algorithm: response.getPublicKeyAlgorithm(),
    authenticator_data: toHex(response.getAuthenticatorData()),
    client_data: toHex(response.clientDataJSON),
  };
}

async function get(options, challenge) {
  const { response } = await navigator.credentials.get({
    publicKey: {
      challenge,
      rpId: options.relyingParty,
      allowCredentials: [{ type: "public-key", id: fromHex(options.credential) }],
      userVerification: "required",
    },
  });
  return {
    authenticator_data: toHex(response.authenticatorData),
    client_data: toHex(response.clientDataJSON),
    signature: toHex(response.signature),
  };
}

for (const form of document.querySelectorAll("form[data-passkey]")) {
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    const problem = form.querySelector("[role=alert]");
    problem.hidden = true;
    try {
      const ceremony = form.dataset.passkey === "create" ? create : get;
      const answer = await ceremony(form.dataset, fromHex(form.elements.challenge.value));
      for (const [name, value] of Object.entries(answer)) {
        form.append(Object.assign(document.createElement("input"), { type: "hidden", name, value }));
      }
      form.querySelector("button").disabled = true;
      form.submit();
    } catch (error) {
      problem.textContent =
        `The passkey was not used, and nothing was changed (${error.name}). ` +
        "Try again, on a device that has the passkey and asks for a PIN, fingerprint or face.";
      problem.hidden = false;
    }
  });
}
