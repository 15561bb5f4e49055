import {
  checkFlag,
  checkFunction,
  checkInteger,
  checkOptionNames,
  checkWord,
  optionError,
  secretOptionError,
} from '../core/option-checks.js';

/** Checks the options of a gateway with a component of the program. Throws `invalid-options`. */
export function checkGatewayOptions(options: object): void {
  checkKinds(options, gatewayKinds, 'createGateway');
  if (Reflect.get(options, 'component') === undefined) {
    throw optionError('option component', 'give a network component, or a function that makes one', undefined);
  }
}

/** The same for an MQTT gateway. Without this check a misspelt `authenticate` would admit every client. */
export function checkMqttGatewayOptions(options: object): void {
  checkKinds(options, mqttGatewayKinds, 'createMqttGateway');
}

/** The same for an MQTT broker. */
export function checkMqttBrokerOptions(options: object): void {
  checkKinds(options, mqttBrokerKinds, 'createMqttBroker');
}

/** The same for a console. Without this check a misspelt `users` would admit everybody. */
export function checkConsoleOptions(options: object): void {
  checkKinds(options, consoleKinds, 'createConsole');
}

/** Checks the names of options and the value of each. `of` says whose options they are. */
export function checkKinds(options: object, kinds: Kinds, of: string): void {
  checkOptionNames(options, new Set(Object.keys(kinds)), of);
  for (const [name, check] of Object.entries(kinds)) {
    const value: unknown = Reflect.get(options, name);
    if (value !== undefined) check(`option ${name}`, value);
  }
}

/** Throws `invalid-options` unless a value is a list of texts. A single text would be read letter by letter. */
export function checkTexts(option: string, example: string, value: unknown): void {
  if (!isListOf(value, isText)) throw optionError(option, `give a list of texts, such as ['${example}']`, value);
}

/** Throws `invalid-options` unless a value is bytes. */
export function checkBytes(option: string, value: unknown): void {
  if (!isBytes(value)) throw optionError(option, 'give a Uint8Array', value);
}

/** Checks by the names of options. Each throws an error that says what to give. */
export type Kinds = Readonly<Record<string, Check>>;
/** Throws `invalid-options` for a wrong value. */
export type Check = (option: string, value: unknown) => void;

const text: Check = kindOf('give a text', isText);
const number: Check = kindOf('give a whole number', (value) => typeof value === 'number');

/** A whole number from 1. */
export const count: Check = (option, value) => checkInteger(option, value, 1, Number.MAX_SAFE_INTEGER);
const acknowledgements: ReadonlySet<string> = new Set(['accepted', 'written', 'delivered', 'handled']);

/** The options of every gateway. */
export const sharedGatewayKinds: Kinds = {
  protocol: withMethods('a device protocol with name, decode, findCommandTarget and encode', [
    'decode',
    'encode',
    'findCommandTarget',
  ]),
  acknowledge: (option, value) => checkWord(option, value, acknowledgements),
  acknowledgeTimeoutMs: count,
  commandTimeoutMs: count,
  commandsPerDeviceMax: count,
  commandsMax: count,
};

const isComponent = (value: unknown): boolean => hasAll(value, ['kind', 'local', 'start', 'stop']);

/** The options of `createGateway`. */
const gatewayKinds: Kinds = {
  component: kindOf(
    'give a network component with kind, local, start and stop, or a function that makes one',
    (value) => typeof value === 'function' || isComponent(value),
  ),
  ...sharedGatewayKinds,
};

/** The options of `createMqttGateway`. A test compares them with `MqttGatewayOptions`. */
const mqttGatewayKinds: Kinds = {
  listen: kindOf("give host:port, such as '127.0.0.1:1883'", isText),
  authenticate: checkFunction,
  insecure: checkFlag,
  clientsMax: count,
  connectingMax: count,
  connectTimeoutMs: count,
  packetBytesMax: count,
  connectBytesMax: count,
  keepAliveMaxMs: count,
  idleMs: count,
  inFlightMax: count,
  queueMax: count,
  bufferedBytesMax: count,
  ackTimeoutMs: count,
  filtersMax: count,
  stopTimeoutMs: count,
  ...sharedGatewayKinds,
};

/** The options of `createConsole`. A test compares them with `ConsoleOptions`. */
const consoleKinds: Kinds = {
  listen: kindOf("give host:port, such as '127.0.0.1:7780'", isText),
  users: checkUsers,
  origins: kindOf(
    "give a list of sites without a path or a final slash, such as ['https://app.example.com']",
    (value) => isListOf(value, (one) => typeof one === 'string' && /^[a-z][a-z\d+.-]*:\/\/[a-z\d_.:[\]-]+$/.test(one)),
  ),
  socketsMax: (option, value) => checkInteger(option, value, 0, 1_000_000),
  accounts: checkFlag,
  login: checkFunction,
  authenticate: checkFunction,
  tls: secretOf('{ cert, key } with PEM texts or paths'),
};

/** The options of `createMqttBroker`. A test compares them with `MqttBrokerOptions`. */
const mqttBrokerKinds: Kinds = {
  listen: kindOf(
    "give host:port, such as '127.0.0.1:1883', or a list of listeners",
    (value) => isText(value) || typeof value === 'object',
  ),
  tls: secretOf('{ cert, key }'),
  logins: secretOf("a list, such as [{ kind: 'accounts' }]", Array.isArray),
  aclFile: text,
  devices: kindOf(
    'give true, false or options of the gateway',
    (value) => typeof value === 'boolean' || hasAll(value, []),
  ),
  packetsPerSecondMax: number,
  bytesPerSecondMax: number,
  connectsPerMinuteMax: number,
  authenticate: checkFunction,
  authMethods: tableOf('functions', (value) => typeof value === 'function'),
  insecure: checkFlag,
  clientsMax: count,
  connectingMax: count,
  connectTimeoutMs: count,
  packetBytesMax: count,
  connectBytesMax: count,
  bufferedBytesMax: count,
  sessionsMax: count,
  sessionExpiryMaxMs: number,
  subscriptionsMax: count,
  inFlightMax: count,
  queueMax: count,
  queueBytesMax: count,
  whenFull: text,
  retainedMax: count,
  retainedBytesMax: count,
  topicAliasMax: number,
  keepAliveMaxMs: count,
  idleMs: count,
  sysPeriodMs: number,
  queueAgeMaxMs: count,
  sessionCopies: count,
  slots: count,
  sharedStrategy: text,
  confirm: text,
  moveClientsMs: count,
};

function kindOf(todo: string, holds: (value: unknown) => boolean): Check {
  return (option, value) => {
    if (!holds(value)) throw optionError(option, todo, value);
  };
}

/** An option with a secret in it. Its error never shows the value. */
function secretOf(what: string, holds: (value: unknown) => boolean = isObject): Check {
  return (option, value) => {
    if (!holds(value)) throw secretOptionError(option, `give ${what}`, value);
  };
}

/** Without this check, a user whose password is missing or a number could log in with an empty one. */
function checkUsers(option: string, users: unknown): void {
  if (!isObject(users)) {
    throw secretOptionError(
      option,
      "give an object of names and passwords, such as { anna: 'a long secret text' }",
      users,
    );
  }
  for (const [name, user] of Object.entries(users)) {
    const password: unknown = isObject(user) ? Reflect.get(user, 'password') : user;
    if (password === '') throw optionError(`${option}.${name}`, 'give a password', password);
    if (!isText(password)) throw secretOptionError(`${option}.${name}`, 'give a password as a text', password);
  }
}

/** An object whose values are all of one kind. */
function tableOf(what: string, isEntry: (value: unknown) => boolean): Check {
  return kindOf(
    `give an object of ${what}`,
    (value) => typeof value === 'object' && value !== null && Object.values(value).every(isEntry),
  );
}

function withMethods(what: string, methods: readonly string[]): Check {
  return kindOf(
    `give ${what}`,
    (value) => hasAll(value, methods) && methods.every((name) => typeof Reflect.get(value, name) === 'function'),
  );
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null && !Array.isArray(value);
}

function isText(value: unknown): boolean {
  return typeof value === 'string';
}

function isBytes(value: unknown): boolean {
  return value instanceof Uint8Array;
}

function isListOf(value: unknown, isItem: (item: unknown) => boolean): boolean {
  return Array.isArray(value) && value.every(isItem);
}

function hasAll(value: unknown, parts: readonly string[]): value is object {
  return typeof value === 'object' && value !== null && parts.every((part) => part in value);
}
