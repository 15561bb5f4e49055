import type { Resolved } from '../../config/field.ts';
import { converted, fields, having, list, map, secret, text } from '../../config/kinds.ts';
import { isLoopbackHost } from '../../base/address.ts';
import { clientTls } from '../../io/tls/tls-fields.ts';

/** A URL that is HTTPS or loopback, because authorization codes and cookies are sent to it. */
const safeUrl = converted(text(), (urlText) => {
  const url = URL.canParse(urlText) ? new URL(urlText) : undefined;
  const isLocal = url?.protocol === 'http:' && isLoopbackHost(url.hostname.replace(/^\[(.*)\]$/, '$1'));
  if (url?.protocol === 'https:' || isLocal) return urlText;
  throw new Error('give a URL with https://; http:// is only for this machine');
});

/** The option `oidc` of a console. */
export const oidcFields = fields({
  /** The issuer URL of the provider, as it appears in its tokens. */
  issuer: text({ required: true, pattern: /^https:\/\/\S+$/, expected: 'a URL with https://' }),
  /** TLS options for connections to the provider, such as its CA certificate. @defaultValue the CAs built into Node.js */
  tls: clientTls,
  /** The client id under which the console is registered with the provider. */
  clientId: text({ required: true }),
  /** The secret of that client. @defaultValue none: a public client */
  clientSecret: secret(),
  /**
   * The URL under which browsers reach the console. The provider must allow the redirect to `api/oidc-callback` below
   * it.
   */
  url: having(safeUrl, { required: true }),
  /** The scopes that the console requests. */
  scope: text({ defaultValue: 'openid profile' }),
  /**
   * The API accepts access tokens for this audience. It must differ from `clientId`.
   * @defaultValue no access tokens are accepted
   */
  audience: text(),
  /** The claim with the name of the user, for the audit log. Users must not be able to change it. */
  nameClaim: text({ defaultValue: 'sub' }),
  /** The claim whose values `roles` maps. Use dots for nested claims, as in `realm_access.roles`. */
  rolesClaim: text({ defaultValue: 'groups' }),
  /** Maps each value of that claim to cluster roles. A user without a mapped value cannot log in. */
  roles: having(map(list(text()), { expected: "an object such as { operators: ['night-shift'] }" }), {
    required: true,
  }),
});

/** The `oidc` option after validation, with its defaults. */
export type OidcSettings = Resolved<typeof oidcFields>;
