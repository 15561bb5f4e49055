import { ClusterError } from '../../core/errors.js';
import { optionError } from '../../core/option-checks.js';
import type { Resolved } from '../../config/field.js';
import { read } from '../../config/read.js';
import { isExposed, listenerToUrl, type ResolvedListener, resolveListener } from './listener-options.js';
import type { ResolvedLogin } from './logins/login-options.js';
import { mqttBrokerFields, type MqttBrokerOptions } from './options.js';

/** The options of a broker after all checks. */
export interface BrokerSettings {
  readonly options: Resolved<typeof mqttBrokerFields>;
  readonly listeners: readonly [ResolvedListener, ...ResolvedListener[]];
  readonly logins: readonly ResolvedLogin[];
  /** Nobody has to log in, and nobody has said that this is right for strangers. */
  readonly isLocalOnly: boolean;
}

/** Checks the options of a broker, and opens nothing. Throws `invalid-options` or `insecure-address`. */
export function resolveBrokerSettings(given: MqttBrokerOptions): BrokerSettings {
  const options = read(mqttBrokerFields, given, { of: 'createMqttBroker' });
  const { authenticate, authMethods = {}, insecure = false } = options;
  const logins = [...(authenticate === undefined ? [] : [authenticate]), ...(options.logins ?? [])];
  for (const login of logins) checkLogin(login);
  const listeners = resolveListeners(options);
  const isLocalOnly = !insecure && logins.length + Object.keys(authMethods).length === 0;
  const exposed = isLocalOnly ? listeners.find(isExposed) : undefined;
  if (exposed === undefined) return { options, listeners, logins, isLocalOnly };
  const why = `option listen has ${listenerToUrl(exposed, exposed.address)}, which other machines can reach, and every client could do everything; give logins or authenticate, or insecure: true`;
  throw new ClusterError('insecure-address', why);
}

function resolveListeners({
  listen = ['127.0.0.1:1883'],
  tls,
}: BrokerSettings['options']): BrokerSettings['listeners'] {
  const listeners = listen.map((given) => resolveListener(typeof given === 'string' ? { url: given } : given, tls));
  const [first, ...others] = listeners;
  if (first === undefined) throw optionError('option listen', 'give at least one address', listen);
  if (tls === undefined || listeners.some((one) => one.tls !== undefined)) return [first, ...others];
  throw new ClusterError(
    'invalid-options',
    'option tls: no listener uses it; listen on mqtts://HOST:PORT or wss://HOST:PORT',
  );
}

function checkLogin(login: ResolvedLogin): void {
  if (typeof login === 'function' || login.kind !== 'jwt') return;
  if ([login.secret, login.publicKey, login.jwksUrl].filter(Boolean).length === 1) return;
  throw new ClusterError('invalid-options', 'the login jwt needs exactly one of secret, publicKey and jwksUrl');
}
