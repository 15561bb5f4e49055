import type { Resolved } from '../../../config/field.ts';
import { count, duration, fields, having, list, map, secret, text } from '../../../config/kinds.ts';
import { clientTls } from '../../../io/tls/tls-fields.ts';
import { httpUrl } from '../logins/login-options.ts';

/** A service that decides about each topic and filter. It gets a POST with JSON. */
export const authorizerFields = fields({
  /** The URL of the service. */
  url: having(httpUrl, { required: true }),
  /** TLS options for an `https://` URL. */
  tls: clientTls,
  /** Headers of each request, such as `authorization`. */
  headers: map(secret({ min: 0 })),
  /** Response timeout. When it expires, the client is disconnected. */
  timeoutMs: duration({ defaultValue: '5s' }),
  /** How long a decision about a topic is cached. With 0, the service is called for every message. */
  cacheMs: duration({ defaultValue: '1m', min: 0 }),
  /** Maximum number of cached decisions per connection. */
  cacheMax: count({ defaultValue: 32, max: 10_000 }),
});

/** The option `authorizer` with the defaults applied. */
export type AuthorizerOptions = Resolved<typeof authorizerFields>;

/** Name patterns, by the user that owns them. */
export const namesByUser = map(list(text(), { single: true }), {
  expected: "an object of users and their names, such as { boilers: ['boiler-*'] }",
});
