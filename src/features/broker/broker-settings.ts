/**
 * Validates the options of an MQTT broker, and decides for each of its listeners who may connect. A _listener_ is one
 * address on which the broker accepts clients. A _login_ is one authentication method, such as a password file or JWT.
 */
import { ClusterError } from '../../base/errors.ts';
import { optionError, withoutUndefined } from '../../base/option-checks.ts';
import type { Resolved } from '../../config/field.ts';
import { read } from '../../config/read.ts';
import { clientCertificates } from '../../io/tls/tls-options.ts';
import { isExposed, listenerToUrl, type ResolvedListener, resolveListener } from './listener-options.ts';
import type { ResolvedLogin } from './logins/login-options.ts';
import { mqttBrokerFields, type MqttBrokerOptions, type mqttListenerFields } from './options.ts';

type Options = Resolved<typeof mqttBrokerFields>;
type ListenerAccessOptions = Pick<
  Resolved<typeof mqttListenerFields>,
  'logins' | 'allowAnonymous' | 'aclFile' | 'authorizer'
>;

/** The authentication and authorization of one listener. */
export interface ListenerAccess extends Pick<Options, 'authMethods' | 'aclFile' | 'authorizer'> {
  readonly logins: readonly ResolvedLogin[];
  /**
   * True if this listener needs no login but another one does. User names are then unverified here, and must be
   * ignored.
   */
  readonly ignoresNames: boolean;
  /**
   * True if the options give the listener no login, and neither `allowAnonymous` nor `insecure` is set. Other machines
   * may then reach it only with a certificate.
   */
  readonly isLocalOnly: boolean;
}

/** A listener with its logins. */
export interface BrokerListener extends ResolvedListener {
  readonly access: ListenerAccess;
}

/** The validated options of a broker. */
export interface BrokerSettings {
  readonly options: Options;
  readonly listeners: readonly [BrokerListener, ...BrokerListener[]];
}

/** Validates the options of a broker, without opening anything. Throws `invalid-options` or `insecure-address`. */
export function resolveBrokerSettings(given: MqttBrokerOptions): BrokerSettings {
  const options = read(mqttBrokerFields, given, { ownerName: 'createMqttBroker' });
  const listeners = resolveListeners(options);
  const exposed = listeners.find((listener) => listener.access.isLocalOnly && isExposed(listener));
  if (exposed === undefined) return { options, listeners };
  const why = `option listen has ${listenerToUrl(exposed, exposed.address)}, which other machines can reach, and every client could do everything; give logins or authenticate, or insecure: true`;
  throw new ClusterError('insecure-address', why);
}

function resolveListeners(options: Options): BrokerSettings['listeners'] {
  const { listen = ['127.0.0.1:1883'], tls } = options;
  const configured = listen.map((entry) => {
    const listenerOptions = typeof entry === 'string' ? { url: entry } : entry;
    return { ...resolveListener(listenerOptions, tls), access: resolveAccess(listenerOptions, options) };
  });
  // Beside a login, the clients of an open listener are anonymous, and their stored sessions belong to that user.
  const listeners = configured.some(({ access }) => hasLogins(access))
    ? configured
    : configured.map(withCertificateLogin);
  // If only some listeners verify users, a client of the others must not be able to claim one of those names.
  const isMixed = listeners.some(({ access }) => hasLogins(access));
  const [first, ...others] = listeners.map((listener) =>
    isMixed && !hasLogins(listener.access)
      ? { ...listener, access: { ...listener.access, logins: [anonymous], ignoresNames: true } }
      : listener,
  );
  if (first === undefined) throw optionError('option listen', 'give at least one address', listen);
  if (tls === undefined || listeners.some((one) => one.tls !== undefined)) return [first, ...others];
  throw new ClusterError(
    'invalid-options',
    'option tls: no listener uses it; listen on mqtts://HOST:PORT or wss://HOST:PORT',
  );
}

const anonymous = { kind: 'anonymous' } as const;
const certificate = { kind: 'certificate' } as const;

/** Takes the user from a required certificate. Otherwise any certificate of the CA could take over every session. */
function withCertificateLogin(listener: BrokerListener): BrokerListener {
  const { access, tls } = listener;
  const isNeeded = access.isLocalOnly && clientCertificates(tls) === 'required';
  return isNeeded ? { ...listener, access: { ...access, logins: [certificate] } } : listener;
}

/**
 * A listener uses either its own logins or those of the broker, never a mix. The same applies to its ACL file and
 * authorizer.
 */
function resolveAccess(
  listenerOptions: ListenerAccessOptions & { readonly url: string },
  options: Options,
): ListenerAccess {
  const loginOptions: Partial<Options> =
    (listenerOptions.logins ?? listenerOptions.allowAnonymous) === undefined ? options : listenerOptions;
  const { aclFile, authorizer } =
    (listenerOptions.aclFile ?? listenerOptions.authorizer) === undefined ? options : listenerOptions;
  const { authenticate, authMethods, allowAnonymous } = loginOptions;
  const logins = [...(authenticate === undefined ? [] : [authenticate]), ...(loginOptions.logins ?? [])];
  for (const login of logins) checkLogin(login);
  const needsNoLogin = !hasLogins({ logins, ...withoutUndefined({ authMethods }) });
  if (allowAnonymous === false) checkAnonymousForbidden(listenerOptions.url, needsNoLogin, logins);
  return {
    ...withoutUndefined({ authMethods, aclFile, authorizer }),
    logins: allowAnonymous === true && !needsNoLogin ? [...logins, anonymous] : logins,
    ignoresNames: false,
    isLocalOnly: needsNoLogin && allowAnonymous !== true && options.insecure !== true,
  };
}

/** Throws if `allowAnonymous: false` contradicts the logins of a listener. */
function checkAnonymousForbidden(url: string, isOpen: boolean, logins: readonly ResolvedLogin[]): void {
  if (isOpen) {
    throw new ClusterError('invalid-options', `option allowAnonymous: nobody could connect to ${url}; give logins`);
  }
  if (!logins.some((login) => typeof login !== 'function' && login.kind === 'anonymous')) return;
  throw new ClusterError('invalid-options', 'option allowAnonymous is false, but a login has the kind anonymous');
}

function hasLogins({ logins, authMethods = {} }: Pick<ListenerAccess, 'logins' | 'authMethods'>): boolean {
  return logins.length + Object.keys(authMethods).length > 0;
}

function checkLogin(login: ResolvedLogin): void {
  if (typeof login === 'function' || login.kind !== 'jwt') return;
  if ([login.secret, login.publicKey, login.jwksUrl].filter(Boolean).length === 1) return;
  throw new ClusterError('invalid-options', 'the login jwt needs exactly one of secret, publicKey and jwksUrl');
}
