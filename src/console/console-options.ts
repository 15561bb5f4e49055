import { readField } from '../base/errors.ts';
import type { Given, Resolved } from '../config/field.ts';
import { boolean, callback, code, count, duration, either, fields, list, map, secret, text } from '../config/kinds.ts';
import { serverTls } from '../io/tls/tls-fields.ts';
import type { ConsoleAccount, ConsoleLogin } from '../node/logins/logins.ts';
import type { ConsoleAuthenticate } from './access/request-guard.ts';
import { oidcFields } from './access/oidc-options.ts';
import { proxiesField } from '../io/transport/proxies-field.ts';

const expected = 'a password as a string';

const account = fields({
  /** The password of the user. */
  password: secret({ required: true, expected }),
  /** Allows the user to publish, call services and make changes. @defaultValue false */
  mayChange: boolean(),
});

/**
 * Accepts any object with a password, because a program may pass its own user records, which have more fields. `code`
 * declares an option that only a program can set, not a configuration file.
 */
const applicationAccount = code<ConsoleAccount>(expected, (user) => {
  const password = readField(user, 'password');
  return typeof password === 'string' && password !== '';
});

/** A program may pass the options of its own HTTPS server. */
const applicationTls = code<Resolved<typeof serverTls>>('{ cert, key }', (tls) =>
  ['cert', 'key'].every((part) => Boolean(readField(tls, part))),
);

/** A site whose pages may use the console. */
export const originField = text({
  pattern: /^[a-z][a-z\d+.-]*:\/\/[a-z\d_.:[\]-]+$/,
  expected: "a site without a path or a final slash, such as 'https://app.example.com'",
});

/** The options of `createConsole`. */
export const consoleFields = fields({
  /** `host:port` to listen on. Port 0 picks any free port. @defaultValue 127.0.0.1:7780 */
  listen: text({ expected: "host:port, such as '127.0.0.1:7780'" }),
  /** Whether cluster accounts can log in. @defaultValue true */
  accounts: boolean(),
  /**
   * User names and passwords that are valid only for this console. A user given as a plain password has full access. A
   * user given as `{ password, mayChange }` is read-only unless `mayChange` is `true`.
   */
  users: map(either([secret({ expected }), account, applicationAccount], { expected }), {
    expected: "an object of names and passwords, such as { anna: 'a long secret text' }",
  }),
  /** A custom credential check that replaces `users`. Returns `undefined` for a wrong name or password. */
  login: callback<ConsoleLogin>(),
  /** Identifies the user from the request headers. If it returns `undefined`, the console asks for a password. */
  authenticate: callback<ConsoleAuthenticate>(),
  /** Interval at which `authenticate` or `login` is called again for the user of live data or a WebSocket. @defaultValue 1s */
  recheckMs: duration({ min: 100, max: '10s' }),
  /** Lets the users of an OpenID Connect provider log in, with the roles that their claims map to. */
  oidc: oidcFields,
  /** Origins whose pages may use `scalebus/browser`, such as `https://app.example.com`. @defaultValue none */
  origins: list(originField, {
    expected: "a list of sites without a path or a final slash, such as ['https://app.example.com']",
  }),
  /** Origins whose pages may use the whole HTTP API (CORS), and `scalebus/browser` too. @defaultValue none */
  corsOrigins: list(originField, {
    expected: "a list of sites without a path or a final slash, such as ['https://app.example.com']",
  }),
  /** Addresses or ranges of proxies, such as `10.0.0.0/8`. Their header `X-Forwarded-For` names the client, for limits and the audit log. @defaultValue none */
  trustedProxies: proxiesField,
  /** Maximum number of concurrent WebSocket clients. @defaultValue 10000 */
  socketsMax: count({ min: 0, max: 1_000_000 }),
  /** The certificate and key, which enable HTTPS. */
  tls: either([serverTls, applicationTls], { expected: '{ cert, key } with PEM strings or paths' }),
});

/** How a node shows its cluster over HTTP. */
export interface ConsoleOptions extends Given<typeof consoleFields> {}

/** The options of a console after validation. */
export type ConsoleSettings = Resolved<typeof consoleFields>;
