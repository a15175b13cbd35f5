// usage: oidc.mjs ISSUER REDIRECT_URI    An OpenID provider whose login form accepts any name.
import Provider from "oidc-provider";

const [issuer, redirect] = process.argv.slice(2);
const provider = new Provider(issuer, {
  clients: [
    {
      client_id: "wiki",
      client_secret: "test-only",
      redirect_uris: [redirect],
      grant_types: ["authorization_code", "refresh_token"],
    },
  ],
  claims: { email: ["email", "email_verified"] },
  conformIdTokenClaims: false,
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@wiki.test`, email_verified: true }) }),
  issueRefreshToken: () => true,
  rotateRefreshToken: false,
});
const { hostname, port } = new URL(issuer);
provider.listen(port, hostname);
