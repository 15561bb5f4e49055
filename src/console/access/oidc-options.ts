import type { Resolved } from '../../config/field.js';
import { converted, fields, having, list, map, pem, secret, text } from '../../config/kinds.js';
import { isLoopbackHost } from '../../core/address.js';
import { clientTls } from '../../io/tls/tls-fields.js';

/** Codes and cookies travel to this address. */
const safeUrl = converted(text(), (given) => {
  const url = URL.canParse(given) ? new URL(given) : undefined;
  const isLocal = url?.protocol === 'http:' && isLoopbackHost(url.hostname.replace(/^\[(.*)\]$/, '$1'));
  if (url?.protocol === 'https:' || isLocal) return given;
  throw new Error('give a URL with https://; http:// is only for this machine');
});

/** The option `oidc` of a console. */
export const oidcFields = fields({
  /** The URL of the provider, as its tokens name it. */
  issuer: text({ required: true, pattern: /^https:\/\/\S+$/, expected: 'a URL with https://' }),
  /** TLS to the provider, such as the authority of its certificate. @defaultValue the authorities of Node.js */
  tls: clientTls,
  /** An older name of `tls: { ca }`. */
  ca: having(pem(), { isOld: true }),
  /** The name of the console at the provider. */
  clientId: text({ required: true }),
  /** The secret of that client. @defaultValue none: a public client */
  clientSecret: secret(),
  /** The URL under which browsers reach the console. The provider must allow the redirect to `api/oidc-callback` below it. */
  url: having(safeUrl, { required: true }),
  /** What the console asks the provider for. */
  scope: text({ usual: 'openid profile' }),
  /** The API takes access tokens that name this audience. It must differ from `clientId`. @defaultValue it takes none */
  audience: text(),
  /** The claim with the name of the user, for the audit log. Users must not be able to change it. */
  nameClaim: text({ usual: 'sub' }),
  /** The claim whose values `roles` maps. Dots lead into objects, as in `realm_access.roles`. */
  rolesClaim: text({ usual: 'groups' }),
  /** For each value of that claim, the names of roles of the cluster. A user without such a value cannot log in. */
  roles: having(map(list(text()), { expected: "an object such as { operators: ['night-shift'] }" }), {
    required: true,
  }),
});

/** That option after all checks. */
export type OidcSettings = Resolved<typeof oidcFields>;
