// An OpenID Connect provider on loopback: `oidc-provider`, with controls for a test below /test/.
// Usage: node provider.mjs PATH_OF_THE_PACKAGE

import { generateKeyPairSync, randomUUID, sign } from "node:crypto";
import { once } from "node:events";
import { createServer } from "node:http";
import { json } from "node:stream/consumers";

const { default: Provider } = await import(`${process.argv[2]}/lib/index.js`);
const { createMemoryAdapter } = await import(`${process.argv[2]}/lib/adapters/memory_adapter.js`);
const server = createServer().listen(0, "127.0.0.1");
await once(server, "listening");
const address = `127.0.0.1:${server.address().port}`;
const state = { keys: [], provider: null, fetches: 0, isDown: false };

const configuration = {
  // One store for all instances, so that refresh tokens survive a rotation.
  adapter: createMemoryAdapter(),
  clients: [
    {
      client_id: "stele",
      token_endpoint_auth_method: "none",
      grant_types: ["urn:ietf:params:oauth:grant-type:device_code", "refresh_token"],
      response_types: [],
    },
  ],
  claims: { email: ["email", "email_verified"], groups: ["groups"] },
  conformIdTokenClaims: false,
  features: { deviceFlow: { enabled: true } },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true, groups: ["clerks"] }),
  }),
};

const controls = {
  // Signs with a new key from now on, and still publishes the `keep` newest old ones.
  rotate({ keep }) {
    const key = generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey.export({ format: "jwk" });
    state.keys = [{ ...key, kid: randomUUID(), alg: "RS256", use: "sig" }, ...state.keys.slice(0, keep)];
    state.provider = new Provider(`http://${address}`, { ...configuration, jwks: { keys: state.keys } });
  },

  // Stands in for the user who confirms a device code in a browser.
  async approve({ code, user }) {
    const device = await state.provider.DeviceCode.findByUserCode(code.replace("-", ""));
    const grant = new state.provider.Grant({ accountId: user, clientId: "stele" });
    grant.addOIDCScope(device.params.scope);
    await Object.assign(device, { accountId: user, grantId: await grant.save(), scope: device.params.scope }).save();
  },

  // Makes a JWT that the provider itself would not issue.
  sign({ header, claims }) {
    const [key] = state.keys;
    const usual = { iss: `http://${address}`, aud: "stele", email: "eve@example.com", exp: Math.floor(Date.now() / 1000) + 3600 };
    const parts = [{ alg: "RS256", kid: key.kid, ...header }, { ...usual, jti: randomUUID(), ...claims }];
    const text = parts.map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
    return `${text}.${sign("sha256", Buffer.from(text), { key, format: "jwk" }).toString("base64url")}`;
  },

  // Adds the console as a client of the authorization code flow.
  register({ redirect }) {
    configuration.clients.push({ client_id: "console", token_endpoint_auth_method: "none", redirect_uris: [redirect] });
    controls.rotate({ keep: 1 });
  },

  fetches: () => state.fetches,

  outage({ isDown }) {
    state.isDown = isDown;
  },
};

controls.rotate({ keep: 0 });
server.on("request", async (request, response) => {
  if (request.url.startsWith("/test/")) {
    const result = await controls[request.url.slice("/test/".length)](await json(request));
    response.setHeader("connection", "close").end(JSON.stringify(result ?? null));
  } else if (state.isDown) {
    response.writeHead(503).end();
  } else {
    state.fetches += Number(request.url === "/jwks");
    state.provider.callback()(request, response);
  }
});
console.log(`listening on ${address}`);
