import type { ConsoleAccount, ConsoleLogin } from './access/logins.js';
import type { ConsoleAuthenticate } from './access/request-guard.js';
import type { FixedAccess } from '../cluster/access/api.js';
import type { ServerTls } from '../io/tls/tls-options.js';

/** How a node shows its cluster over HTTP. */
export interface ConsoleOptions {
  /** `host:port` to listen on. Port 0 takes any free port. @defaultValue 127.0.0.1:7780 */
  readonly listen?: string;
  /**
   * `true`: a login is always needed, and the accounts of the cluster can log in. `false`: they cannot.
   * @defaultValue they can, and a login is needed as soon as one has the right `view` or `manage`
   */
  readonly accounts?: boolean;
  /** Names and passwords of users that only this console has. */
  readonly users?: Readonly<Record<string, string | ConsoleAccount>>;
  /** Finds users elsewhere, instead of `users`. Returns `undefined` for a wrong name or password. */
  readonly login?: ConsoleLogin;
  /** Finds the user of a request by its headers. With `undefined` the console asks for a password. */
  readonly authenticate?: ConsoleAuthenticate;
  /** Other sites whose pages may use `scalebus/browser`, such as `https://app.example.com`. @defaultValue none */
  readonly origins?: readonly string[];
  /** WebSocket clients at a time. @defaultValue 10000 */
  readonly socketsMax?: number;
  /** The console then speaks HTTPS. It asks browsers for a certificate of `ca` only with `mutual: true`. */
  readonly tls?: ServerTls;
}

/** Says whether the options, or the rights of some accounts, ask for a login. */
export function hasLogin(
  options: ConsoleOptions,
  access: FixedAccess,
  names: Iterable<string> = access.accounts,
): boolean {
  if ((options.users ?? options.login ?? options.authenticate) !== undefined) return true;
  return (
    options.accounts ??
    [...names].map((name) => access.rightsOf(name)).some(({ view, manage }) => view.length + manage.length > 0)
  );
}
