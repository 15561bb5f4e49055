/**
 * Declares the options that `scalebus node` takes besides those of `createNode`, and the config file syntax of the
 * options that are not plain data in a program. Each declaration gives the type, flag, environment variable and help
 * text (`about`). `having` adds such traits to an existing field, and `converted` transforms the parsed value.
 */
import { keyField } from '../cluster/access/node-key.ts';
import { lan, local, wan } from '../cluster/membership/node-profiles.ts';
import {
  address,
  boolean,
  choice,
  converted,
  count,
  either,
  fields,
  having,
  list,
  map,
  path,
  pem,
  secret,
  text,
} from '../config/kinds.ts';
import { findFileName } from '../config/read-leaf.ts';
import { toFileShape } from '../config/settings.ts';
import { textToBytes } from '../base/text.ts';
import { oidcFields } from '../console/access/oidc-options.ts';
import { consoleFields, originField } from '../console/console-options.ts';
import { mqttBrokerFields } from '../features/broker/options.ts';
import { proxiesField } from '../io/transport/proxies-field.ts';
import { nodeFields } from '../node/options/node-fields.ts';
import { registryFields, configVoters } from '../state/registry/options.ts';
import { withoutOtherStores } from '../state/registry/store-options.ts';

/** The options of the command itself. */
export const commandFields = fields({
  /** The address to listen on, instead of `host` and `port`. @defaultValue the first free port from 7700 on 127.0.0.1 */
  listen: address({
    flag: '--listen <HOST:PORT>',
    variable: 'SCALEBUS_LISTEN',
    about: 'address to listen on; default the first free port from 7700 on 127.0.0.1',
  }),
  /** Runs this many nodes that share the MQTT and HTTP ports. `auto` means one for each core. @defaultValue one node in this process */
  processes: either([choice(['auto']), count()], {
    expected: 'auto or a number',
    flag: '--processes <N>',
    variable: 'SCALEBUS_PROCESSES',
    about: 'run N nodes that share the MQTT and HTTP ports; auto: one for each core',
  }),
  /** An additional key that other nodes may use during a key rotation. */
  acceptedKey: having(keyField, { variable: 'SCALEBUS_ACCEPTED_KEY' }),
  /** A YAML file whose `registry` block configures ZooKeeper, etcd or a database. */
  registryConfig: path({
    flag: '--registry-config <FILE>',
    variable: 'SCALEBUS_REGISTRY_CONFIG',
    about: 'YAML file whose registry block configures ZooKeeper, etcd or a database',
  }),
  /** Serves the console, the HTTP API, health probes and Prometheus metrics on this address. */
  http: address({
    flag: '--http <HOST:PORT>',
    variable: 'SCALEBUS_HTTP',
    about: 'serve the console, HTTP API, health probes and metrics on this address',
  }),
  /** Has no effect, because a console always requires a login. */
  httpAccounts: boolean({
    flag: '--http-accounts',
    variable: 'SCALEBUS_HTTP_ACCOUNTS',
    about: 'has no effect, because a console always requires a login',
    isOld: true,
  }),
  /** Origins whose pages may use `scalebus/browser`. */
  httpOrigins: list(originField, {
    flag: '--http-origin <URL>',
    variable: 'SCALEBUS_HTTP_ORIGINS',
    about: 'origin whose pages may use scalebus/browser',
  }),
  /** Origins whose pages may use the whole HTTP API (CORS), and `scalebus/browser` too. */
  httpCorsOrigins: list(originField, {
    flag: '--http-cors-origin <URL>',
    variable: 'SCALEBUS_HTTP_CORS_ORIGINS',
    about: 'origin whose pages may use the HTTP API',
  }),
  /** Addresses or ranges of proxies whose `X-Forwarded-For` header is trusted to identify the client. */
  httpTrustedProxies: having(proxiesField, {
    flag: '--http-trusted-proxy <RANGE>',
    variable: 'SCALEBUS_HTTP_TRUSTED_PROXIES',
    about: 'a proxy whose X-Forwarded-For names the client',
  }),
  /** Lets the users of an OpenID Connect provider log in at the console. */
  httpOidc: oidcFields,
  /** The certificate for HTTPS. It is reloaded when it changes. */
  httpCert: pem({
    flag: '--http-cert <FILE>',
    variable: 'SCALEBUS_HTTP_CERT',
    about: 'certificate for HTTPS; it is reloaded when it changes',
  }),
  /** The private key of `httpCert`. */
  httpKey: pem({
    secret: true,
    flag: '--http-key <FILE>',
    variable: 'SCALEBUS_HTTP_KEY',
    about: 'private key of --http-cert',
  }),
  /** Users of the console with their passwords. */
  httpUsers: map(secret({ expected: 'a password' }), {
    defaultValue: {},
    flag: '--http-user <NAME=PASSWORD>',
    variable: 'SCALEBUS_HTTP_USERS',
    about: 'user of --http; SCALEBUS_HTTP_USERS is safer',
  }),
  /** The options of `createConsole`. The other fields, flags and variables of the console override them. */
  httpConsole: consoleFields,
  /**
   * Runs an MQTT broker on these comma-separated addresses: `host:port`, or a URL with `ws://`, `mqtts://`, `wss://` or
   * `unix:`.
   */
  mqtt: text({
    flag: '--mqtt <HOST:PORT>',
    variable: 'SCALEBUS_MQTT',
    about: 'run an MQTT broker for clients and devices; also ws://, mqtts://, wss:// or unix:, separated by commas',
  }),
  /** The password file of the broker, in mosquitto format. */
  mqttPasswords: path({
    flag: '--mqtt-passwords <FILE>',
    variable: 'SCALEBUS_MQTT_PASSWORDS',
    about: 'password file of the broker, in the format of mosquitto',
  }),
  /** The ACL file of the broker, in mosquitto format. */
  mqttAcl: path({
    flag: '--mqtt-acl <FILE>',
    variable: 'SCALEBUS_MQTT_ACL',
    about: 'ACL file of the broker, in the format of mosquitto',
  }),
  /** The options of `createMqttBroker`. Here `devices` defaults to true. */
  mqttBroker: mqttBrokerFields,
  /** The device protocols of the broker: built-in names such as `tasmota`, or paths of profiles and modules. */
  devices: list(
    converted(text(), (content, reading) => {
      // A value with a dot or a slash is a path, which is resolved against the config file. Any other is a built-in
      // name.
      const nameOrPath = findFileName(reading) ?? content;
      return /[./\\]/.test(nameOrPath) ? (reading.options.toPath?.(nameOrPath) ?? nameOrPath) : nameOrPath;
    }),
    {
      flag: '--devices <PROTOCOL>',
      variable: 'SCALEBUS_DEVICES',
      about: 'device protocol of --mqtt: a name such as tasmota, or a file',
    },
  ),
  /** Files that contain product models. */
  products: list(path(), {
    flag: '--product <FILE>',
    variable: 'SCALEBUS_PRODUCTS',
    about: 'model of a product, for checking its values',
  }),
  /** Rule files to run. */
  rules: list(path(), {
    defaultValue: [],
    flag: '--rule <FILE>',
    variable: 'SCALEBUS_RULES',
    about: 'rule file to run',
  }),
  /** JavaScript modules with services, rule steps or a device protocol. */
  load: list(path(), {
    defaultValue: [],
    flag: '--load <FILE>',
    variable: 'SCALEBUS_LOAD',
    about: 'JavaScript module with services, rule steps or a device protocol',
  }),
});

/** A voter is a node that stores the embedded registry by Raft. `true` and `self` both make this node the only one. */
const selfAsOnlyVoter = converted(choice(['self', true]), () => 'self' as const);
const voters = either([selfAsOnlyVoter, configVoters], {
  expected: 'true, or a list such as [a:7700, b:7700, c:7700]',
});

/** The options that exist only as flags and variables. */
export const flagFields = fields({
  config: path({
    flag: '--config <FILE>',
    variable: 'SCALEBUS_CONFIG',
    about: 'YAML file with these options; flags and environment variables override it',
  }),
  voters: either([choice([false]), voters], {
    expected: 'true, false, or addresses with commas between them',
    flag: '--registry [VOTERS]',
    variable: 'SCALEBUS_REGISTRY',
    about: 'HOST:PORT of 1, 3 or 5 voters, separated by commas; without a value, this node is the only voter',
  }),
  acceptDamage: boolean({
    flag: '--registry-accept-damage',
    variable: 'SCALEBUS_REGISTRY_ACCEPT_DAMAGE',
    about: 'let the only voter start with the readable part of corrupt data',
  }),
  isEdge: boolean({
    flag: '--edge',
    variable: 'SCALEBUS_EDGE',
    about: 'run as an edge: keep records and send them to a hub',
  }),
});

const profiles = { local, lan, wan };
const profileKind = choice(['local', 'lan', 'wan'], { required: true });
const sizedProfile = fields({
  /** The kind of network. */
  kind: profileKind,
  /** The expected number of nodes. It is not a limit. @defaultValue 16 */
  nodes: count(),
});

/** The options of the node and of the command, in the form that a config file uses. */
export const configFields = fields({
  ...nodeFields.shape,
  /**
   * Selects defaults for one machine (`local`), a local network (`lan`) or a wide area network (`wan`). The object form
   * adds the expected number of nodes, as in `{ kind: wan, nodes: 50 }`.
   * @defaultValue `local` on a loopback address, else `lan`
   */
  profile: converted(either([profileKind, sizedProfile]), (given) =>
    typeof given === 'string' ? profiles[given]() : profiles[given.kind](given.nodes),
  ),
  /**
   * Where locks and configuration are kept: `true` makes this node the only voter, and a list names 1, 3 or 5 voters.
   */
  registry: either(
    [
      choice([false]),
      converted(voters, (addresses) => ({ voters: addresses })),
      fields(
        {
          ...registryFields.shape,
          /** The addresses of the 1, 3 or 5 initial voters. `self` makes this node the only voter. */
          voters,
        },
        { prepare: withoutOtherStores },
      ),
    ],
    { expected: 'true, a list of voters, or the fields of the registry' },
  ),
  /** A string of up to 64 KiB of application data, which every other member fetches once. */
  metadata: converted(text(), textToBytes),
  ...commandFields.shape,
});

/** All keys of a config file. */
export const configFileFields = fields(toFileShape(configFields.shape));
