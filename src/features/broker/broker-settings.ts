import { type ResolvedBrokerLimits, resolveBrokerLimits } from './broker-options.js';
import { ClusterError, readField } from '../../core/errors.js';
import { checkFlag, checkWord, optionError } from '../../core/option-checks.js';
import type { MqttBrokerOptions } from './mqtt-broker-options.js';
import {
  type Check,
  checkKinds,
  checkMqttBrokerOptions,
  checkTexts,
  count,
  type Kinds,
  sharedGatewayKinds,
} from '../../config/option-kinds.js';
import { isExposed, listenerToUrl, type MqttTls, type ResolvedListener, resolveListener } from './listener-options.js';
import type { MqttLogin } from './logins/login-options.js';
import { findDatabaseKind } from '../../io/sql/database-kind.js';

/** The options of a broker after all checks. */
export interface BrokerSettings {
  readonly options: MqttBrokerOptions;
  readonly limits: ResolvedBrokerLimits;
  readonly listeners: readonly [ResolvedListener, ...ResolvedListener[]];
  readonly logins: readonly MqttLogin[];
  /** Nobody has to log in, and nobody has said that this is right for strangers. */
  readonly isLocalOnly: boolean;
}

/** Checks the options of a broker, and opens nothing. Throws `invalid-options` or `insecure-address`. */
export function resolveBrokerSettings(options: MqttBrokerOptions): BrokerSettings {
  checkMqttBrokerOptions(options);
  const { authenticate, authMethods = {}, devices, insecure = false } = options;
  if (typeof devices === 'object') checkKinds(devices, sharedGatewayKinds, 'devices');
  const logins = [...(authenticate === undefined ? [] : [authenticate]), ...(options.logins ?? [])];
  for (const login of logins) checkLogin(login);
  const listeners = resolveListeners(options);
  const isLocalOnly = !insecure && logins.length + Object.keys(authMethods).length === 0;
  const exposed = isLocalOnly ? listeners.find(isExposed) : undefined;
  if (exposed === undefined) return { options, listeners, logins, isLocalOnly, limits: resolveBrokerLimits(options) };
  const why = `option listen has ${listenerToUrl(exposed, exposed.address)}, which other machines can reach, and every client could do everything; give logins or authenticate, or insecure: true`;
  throw new ClusterError('insecure-address', why);
}

function resolveListeners({ listen = '127.0.0.1:1883', tls }: MqttBrokerOptions): BrokerSettings['listeners'] {
  checkTls(tls);
  const listeners = [listen].flat().map((given) => {
    const listener = typeof given === 'string' ? { url: given } : given;
    checkFields(listener, 'a listener', { url: text }, listenerKinds);
    checkTls(listener.tls);
    return resolveListener(listener, tls);
  });
  const [first, ...others] = listeners;
  if (first === undefined) throw optionError('option listen', 'give at least one address', listen);
  if (tls === undefined || listeners.some((one) => one.tls !== undefined)) return [first, ...others];
  throw new ClusterError(
    'invalid-options',
    'option tls: no listener uses it; listen on mqtts://HOST:PORT or wss://HOST:PORT',
  );
}

function checkTls(tls: MqttTls | undefined): void {
  if (tls === undefined) return;
  checkFields(tls, 'tls', { cert: text, key: text }, { ca: text, crl: text, passphrase: text, mutual: checkFlag });
  if (tls.mutual === true) text('option ca of a mutual tls', tls.ca);
}

function checkLogin(login: MqttLogin): void {
  if (typeof login === 'function') return;
  checkWord('option kind of a login', readField(login, 'kind'), new Set(Object.keys(loginKinds)));
  const [required, optional] = loginKinds[login.kind];
  checkFields(login, `the login ${login.kind}`, { kind: text, ...required }, optional);
  if (login.kind !== 'jwt' || [login.secret, login.publicKey, login.jwksUrl].filter(Boolean).length === 1) return;
  throw new ClusterError('invalid-options', 'the login jwt needs exactly one of secret, publicKey and jwksUrl');
}

function checkFields(given: object, of: string, required: Kinds, optional: Kinds): void {
  object(of, given);
  checkKinds(given, { ...required, ...optional }, of);
  for (const [name, check] of Object.entries(required)) check(`option ${name} of ${of}`, readField(given, name));
}

/** Many of these values are secrets, so no error shows one. */
function expecting(what: string, holds: (value: unknown) => boolean): Check {
  return (option, value) => {
    if (!holds(value)) throw new ClusterError('invalid-options', `${option}: give ${what}`);
  };
}

function isUrl(value: unknown, schemes: RegExp): boolean {
  return typeof value === 'string' && schemes.test(value) && URL.canParse(value);
}

function oneOf(...words: string[]): Check {
  return (option, value) => checkWord(option, value, new Set(words));
}

const text = expecting('a text', (value) => typeof value === 'string' && value !== '');
const object = expecting('an object', (value) => typeof value === 'object' && value !== null && !Array.isArray(value));
const url = expecting('a URL with http:// or https://, without a password', (value) =>
  isUrl(value, /^https?:\/\/[^@/]+(?:\/|$)/),
);
const database = expecting(
  'a URL with postgres:// or mysql://, or a function',
  (value) => typeof value === 'function' || (typeof value === 'string' && findDatabaseKind(value) !== undefined),
);
const clientTls: Check = (option, value) => {
  object(option, value);
  const kinds = { ca: text, cert: text, key: text, passphrase: text, crl: text, servername: text, verify: checkFlag };
  checkKinds(Object(value), kinds, 'tls');
};

const listenerKinds: Kinds = {
  advertise: text,
  tls: object,
  proxyProtocol: (option, value) => checkTexts(option, '10.0.0.0/8', value),
  origins: (option, value) => checkTexts(option, 'https://app.example.com', value),
};

/** The required and the optional fields of each kind. */
const loginKinds = {
  accounts: [{}, {}],
  devices: [{}, {}],
  certificate: [{}, {}],
  anonymous: [{}, {}],
  jetlinks: [{}, {}],
  'password-file': [{ file: text }, {}],
  jwt: [
    {},
    {
      tls: clientTls,
      secret: text,
      publicKey: text,
      jwksUrl: url,
      issuer: text,
      audience: text,
      userClaim: text,
      clientIdClaim: text,
    },
  ],
  http: [{ url }, { headers: object, timeoutMs: count, tls: clientTls }],
  sql: [
    { database, query: text },
    {
      aclQuery: text,
      hash: oneOf('plain', 'md5', 'sha1', 'sha256', 'sha512'),
      saltPosition: oneOf('prefix', 'suffix'),
      timeoutMs: count,
      tls: clientTls,
    },
  ],
} as const;
