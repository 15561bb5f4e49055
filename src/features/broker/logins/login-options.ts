import type { BrokerAuthenticate } from '../access.js';
import type { ClientTls } from '../../../io/tls/tls-options.js';

/** One way to log in. The first one that knows a client decides. */
export type MqttLogin =
  | BrokerAuthenticate
  | { readonly kind: 'accounts' | 'devices' | 'certificate' | 'anonymous' }
  | { readonly kind: 'password-file'; readonly file: string }
  | { readonly kind: 'jetlinks' }
  | JwtLogin
  | HttpLogin
  | SqlLogin;

/** The password is a JSON Web Token. Give one of `secret`, `publicKey` and `jwksUrl`. */
export interface JwtLogin {
  readonly kind: 'jwt';
  readonly secret?: string;
  /** PEM text, or the path of its file. */
  readonly publicKey?: string;
  readonly jwksUrl?: string;
  /** For a `jwksUrl` with `https://`. */
  readonly tls?: ClientTls;
  readonly issuer?: string;
  readonly audience?: string;
  /** The claim with the name of the user. @defaultValue 'sub' */
  readonly userClaim?: string;
  /** A claim that must equal the client id. @defaultValue none */
  readonly clientIdClaim?: string;
}

/** A service decides. It gets a POST with JSON. */
export interface HttpLogin {
  readonly kind: 'http';
  readonly url: string;
  /** For a `url` with `https://`. */
  readonly tls?: ClientTls;
  readonly headers?: Readonly<Record<string, string>>;
  /** @defaultValue 5000 */
  readonly timeoutMs?: number;
}

/** Runs a statement whose parameters are `?`, and returns its rows. */
export type RunQuery = (sql: string, values: readonly string[]) => readonly unknown[] | Promise<readonly unknown[]>;

/** Users are rows of a table. `${username}` and `${clientid}` in a query become parameters. */
export interface SqlLogin {
  readonly kind: 'sql';
  /** `postgres://…` with the package `pg`, `mysql://…` or `mariadb://…` with `mysql2`, or a function for any other database. */
  readonly database: string | RunQuery;
  /** @defaultValue as the address says */
  readonly tls?: ClientTls;
  /** Selects `password_hash`, and if needed `salt` and `is_superuser`. */
  readonly query: string;
  /** Selects `permission`, `action` and `topic` of the rules of a client. @defaultValue none */
  readonly aclQuery?: string;
  /** The method of hashes that do not name one. @defaultValue 'sha256' */
  readonly hash?: 'plain' | 'md5' | 'sha1' | 'sha256' | 'sha512';
  /** @defaultValue 'prefix' */
  readonly saltPosition?: 'prefix' | 'suffix';
  /** @defaultValue 5000 */
  readonly timeoutMs?: number;
}
