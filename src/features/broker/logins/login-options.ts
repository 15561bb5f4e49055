import type { Given, Resolved } from '../../../config/field.ts';
import {
  callback,
  choice,
  converted,
  duration,
  either,
  fields,
  having,
  map,
  path,
  pem,
  secret,
  text,
  union,
} from '../../../config/kinds.ts';
import { dummyVariableValue } from '../../../config/read-leaf.ts';
import { database } from '../../../io/sql/database-field.ts';
import { clientTls } from '../../../io/tls/tls-fields.ts';
import type { BrokerAuthenticate } from '../access.ts';

/** An HTTP URL. It is treated as a secret, because its path or query may contain a token. */
export const httpUrl = converted(secret({ isUrl: true }), (url) => {
  // When a file is only validated, a placeholder may stand for any part of the URL.
  if (url.includes(dummyVariableValue)) return url;
  if (/^https?:\/\/[^@/]+(?:\/|$)/.test(url) && URL.canParse(url)) return url;
  throw new Error('give a URL with http:// or https://, without a password');
});

/** The password is a JSON Web Token. Give one of `secret`, `publicKey` and `jwksUrl`. */
export const jwtLoginFields = fields({
  /** The secret for HMAC-signed tokens. */
  secret: secret(),
  /** The key that checks signatures: a PEM string, or the path of its file. */
  publicKey: pem(),
  /** The URL of a JSON Web Key Set. */
  jwksUrl: httpUrl,
  /** TLS options for an `https://` URL in `jwksUrl`. */
  tls: clientTls,
  /** The claim `iss` must have this value. */
  issuer: text(),
  /** The claim `aud` must have this value. */
  audience: text(),
  /** How long a token is accepted before its `nbf` and after its `exp`. @defaultValue 1m before `nbf`, and no time after `exp` */
  clockToleranceMs: duration({ min: 0, max: '1d' }),
  /**
   * The claim that holds the user name, as a string or an integer. Use dots for nested claims, as in `device.serial`.
   */
  userClaim: text({ defaultValue: 'sub' }),
  /** A claim that must equal the client id. */
  clientIdClaim: text(),
});

/** An HTTP service decides. It receives a POST with JSON. */
export const httpLoginFields = fields({
  /** The URL of the service. */
  url: having(httpUrl, { required: true }),
  /** TLS options for an `https://` URL. */
  tls: clientTls,
  /** Headers of each request, such as `authorization`. */
  headers: map(secret({ min: 0 })),
  /** Response timeout. */
  timeoutMs: duration({ defaultValue: '5s' }),
});

/** Runs a statement whose parameters are `?`, and returns its rows. */
export type RunQuery = (sql: string, values: readonly string[]) => readonly unknown[] | Promise<readonly unknown[]>;

/** Users are rows of a table. `${username}` and `${clientid}` in a query become parameters. */
export const sqlLoginFields = fields({
  /**
   * `postgres://…` with the package `pg`, or `mysql://…` or `mariadb://…` with `mysql2`. A program can pass a function
   * for any other database.
   */
  database: either([database, callback<RunQuery>()], { required: true }),
  /** TLS options for the database. @defaultValue determined by the URL */
  tls: clientTls,
  /** Selects `password_hash`, and if needed `salt` and `is_superuser`. */
  query: text({ required: true }),
  /** Selects `permission`, `action` and `topic` of the rules of a client. */
  aclQuery: text(),
  /** The algorithm for hashes that do not specify one. */
  hash: choice(['plain', 'md5', 'sha1', 'sha256', 'sha512'], { defaultValue: 'sha256' }),
  /** Whether the salt comes before or after the password. */
  saltPosition: choice(['prefix', 'suffix'], { defaultValue: 'prefix' }),
  /** Timeout for the database. */
  timeoutMs: duration({ defaultValue: '5s' }),
});

const noFields = fields({});

/** One way to log in. */
export const loginField = either([
  union('kind', {
    accounts: noFields,
    devices: noFields,
    certificate: noFields,
    anonymous: noFields,
    jetlinks: noFields,
    thingsboard: noFields,
    'device-tokens': noFields,
    'password-file': fields({
      /** A password file in mosquitto format. */
      file: path({ required: true }),
    }),
    jwt: jwtLoginFields,
    http: httpLoginFields,
    sql: sqlLoginFields,
  }),
  callback<BrokerAuthenticate>(),
]);

/** One way to log in. The first one that knows a client decides. */
export type MqttLogin = Given<typeof loginField>;

/** `MqttLogin` with all defaults. */
export type ResolvedLogin = Resolved<typeof loginField>;

/** The options of the login `jwt`. */
export type JwtLogin = Resolved<typeof jwtLoginFields>;

/** The options of the login `http`. */
export type HttpLogin = Resolved<typeof httpLoginFields>;

/** The options of the login `sql`. */
export type SqlLogin = Resolved<typeof sqlLoginFields>;
