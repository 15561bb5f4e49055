import type { Given, Resolved } from '../../../config/field.ts';
import {
  boolean,
  callback,
  choice,
  count,
  duration,
  either,
  fields,
  list,
  map,
  secret,
  size,
  text,
} from '../../../config/kinds.ts';
import { clientTls, serverTlsFields } from '../../../io/tls/tls-fields.ts';
import type { Authenticate } from '../api/device.ts';
import { gatewayFields, moduleFields } from '../api/gateway-options.ts';
import { deviceFrameBytesMax, framingField, textOrBytes } from '../network/framing/framing-field.ts';
import { registerFields } from '../network/modbus/register-table.ts';
import { proxiesField } from '../../../io/transport/proxies-field.ts';

/** The limits of a listener. They can change while it runs. */
export const listenerLimits = fields({
  /**
   * Maximum number of connections, datagram senders or logins. Further ones are refused, unless an unauthenticated
   * connection can be closed to make room.
   */
  clientsMax: count({ defaultValue: 20_000 }),
  /**
   * Maximum size of a frame, datagram or body. A slow sender can occupy twice that memory. For a listener that is an
   * MQTT client, the default is 4MiB.
   */
  messageBytesMax: size({ defaultValue: '64KiB', max: deviceFrameBytesMax }),
  /** Maximum buffer size per client, in each direction. */
  bufferedBytesMax: size({ defaultValue: '256KiB' }),
  /** Timeout for an outgoing connection, a TLS handshake or the `authenticate` hook. */
  connectTimeoutMs: duration({ defaultValue: '10s' }),
  /** Timeout for the first readable message on a new connection. For HTTP, it applies to each request. */
  firstMessageMs: duration({ defaultValue: '1m' }),
  /** A connection ends after this time without a readable message. */
  idleMs: duration({ defaultValue: '10m' }),
  /**
   * How long a device without a connection is considered online after each message. For a listener that is an MQTT
   * client, the default is no limit.
   */
  onlineForMs: duration({ defaultValue: '10m' }),
  /** How long an HTTP long poll waits for a command. */
  pollMs: duration({ defaultValue: '30s' }),
});

/** The options of every listener. */
export const commonFields = fields({
  ...gatewayFields.shape,
  ...listenerLimits.shape,
  /** Keeps the port and the device connections open, but accepts no messages. */
  paused: boolean({ defaultValue: false }),
});

const listenFields = {
  /**
   * A URL with `tcp`, `tls`, `udp`, `http`, `https`, `ws`, `wss` or `coap`; `modbus` or `modbuss` for modems that dial
   * in. Port 0 picks any free port.
   */
  listen: text(),
  /**
   * How clients authenticate. `directory` expects `product/id` and the device's password. `tokens` also accepts the
   * device's `accessToken` as a password without a user name. `certificate` identifies the device by its client
   * certificate.
   * @defaultValue `certificate` if `tls.ca` requires one, unless the protocol has a login or `insecure` is true
   */
  authenticate: either([choice(['directory', 'tokens', 'certificate']), callback<Authenticate>()], {
    expected: "'certificate', 'directory', 'tokens' or a function",
  }),
  /** Allows a listener without logins on an address that other machines can reach. */
  insecure: boolean({ defaultValue: false }),
};

const tcpListenFields = {
  ...listenFields,
  /** TCP, HTTP and WebSocket: addresses or ranges of load balancers. Only they may connect, and each connection begins with a PROXY header. @defaultValue none */
  proxyProtocol: proxiesField,
};

const httpListenFields = {
  ...tcpListenFields,
  /** HTTP and WebSocket: addresses or ranges of proxies. Their header `X-Forwarded-For` names the device, for limits, the hook and the audit log. @defaultValue none */
  trustedProxies: proxiesField,
};

const connectFields = {
  /**
   * A URL with `tcp`, `tls`, `modbus`, `modbuss`, `mqtt` or `mqtts`; or a serial line for Modbus, such as
   * `serial:///dev/ttyUSB0`.
   */
  connect: text(),
};

const framingFields = {
  /** How the TCP byte stream is split into frames. @defaultValue that of the protocol; lines for a protocol with topics */
  frame: framingField,
};

/** The options of a Modbus listener. */
export const modbusFields = fields({
  /** Modbus: `product/id` by unit id. */
  units: map(text({ expected: 'product/id' })),
  /** Modbus: the registers of each unit, by property. */
  registers: map(registerFields, { expected: 'properties with their registers, such as { voltage: { input: 0 } }' }),
  /** Modbus: the polling interval for each unit. */
  everyMs: duration({ defaultValue: '1s' }),
  /** Modbus: the response timeout. */
  answerMs: duration({ defaultValue: '1s' }),
  /** Modbus: maximum number of registers or bits in one request. */
  blockMax: count({ defaultValue: 125, max: 125 }),
  /** Modbus: the delay between a response and the next request. @defaultValue none; 3.5 characters on a serial line */
  gapMs: duration(),
});

const modbusOverTcp = {
  ...modbusFields.shape,
  /** Modbus: the connection carries RTU frames, as with a converter or a modem that passes bytes through. */
  rtu: boolean({ defaultValue: false }),
};

/** The settings of a serial line. It always has eight data bits. */
export const serialFields = fields({
  /** Serial line: the baud rate. */
  baud: count({ defaultValue: 9600, min: 50, max: 4_000_000 }),
  /** Serial line: the parity bit. */
  parity: choice(['none', 'even', 'odd'], { defaultValue: 'none' }),
  /** Serial line: the number of stop bits. */
  stopBits: choice([1, 2], { defaultValue: 1 }),
});

/** The options that are specific to each transport. */
export const transportShapes = {
  tcp: { ...tcpListenFields, ...framingFields },
  udp: listenFields,
  http: httpListenFields,
  coap: listenFields,
  ws: {
    ...httpListenFields,
    /** WebSocket: origins of web pages that may connect. @defaultValue none */
    origins: list(text(), { expected: "an array of strings, such as ['https://example.com']" }),
  },
  'tcp-client': {
    ...connectFields,
    ...framingFields,
    /** TCP client: `product/id` of the device at the other end, if its frames do not name it. */
    device: text({ expected: 'product/id' }),
    /** TCP client: the first frame on each connection. */
    greeting: textOrBytes,
  },
  modbus: { ...connectFields, ...modbusOverTcp },
  serial: { ...connectFields, ...modbusFields.shape, ...serialFields.shape },
  modems: {
    ...tcpListenFields,
    ...modbusOverTcp,
    /**
     * Modbus with `listen`: maps the first bytes that each modem sends to its `units`. Write the bytes as a string, or
     * as `hex:` followed by hexadecimal digits.
     */
    modems: map(modbusFields.shape.units, {
      expected: "greetings with their units, such as { dtu1: { 1: 'meter/m1' } }",
    }),
  },
  'mqtt-client': {
    ...connectFields,
    /** MQTT client: the user name for the broker. Variables are not expanded, because it is not a secret. */
    user: text(),
    /** MQTT client: the password at the broker. */
    password: secret(),
    /**
     * MQTT client: the id of the session in which the broker keeps messages while the listener is disconnected.
     * @defaultValue derived from the cluster, the name of the listener and its filters
     */
    clientId: text(),
    /** MQTT client: the topic filters to subscribe to. @defaultValue the filters of the protocol */
    filters: list(text(), { expected: "an array of strings, such as ['meters/#']" }),
    /** MQTT client: the name of a shared subscription, by which several nodes divide the messages. */
    share: text(),
    /** MQTT client: the version of MQTT. @defaultValue '3.1.1' */
    version: choice(['3.1.1', '5', 5], { expected: 'one of 3.1.1, 5' }),
  },
};

/** The options of `startListener`. */
export const listenerFields = fields({
  ...transportShapes.ws,
  ...transportShapes['tcp-client'],
  /** TLS options. `listen` requires `cert` and `key`. With `connect`, `ca` holds the trusted CA certificates. */
  tls: fields({ ...serverTlsFields.shape, ...clientTls.shape }),
  ...transportShapes.modems,
  ...transportShapes.serial,
  ...transportShapes['mqtt-client'],
  ...commonFields.shape,
});

/** How a node exchanges messages with devices. It has either `listen` or `connect`. */
export interface DeviceListenerOptions extends Given<typeof listenerFields> {}

/** The options of a listener, with durations and sizes as numbers. Defaults are not filled in. */
export type ListenerSettings = Partial<Resolved<typeof listenerFields>>;

/** The fields of the kind `listener`. */
export const listenerResource = fields({
  ...listenerFields.shape,
  ...moduleFields.shape,
  /**
   * `directory` takes `product/id` and the device's password. `tokens` also takes its `accessToken` as a password
   * without a user. `certificate` takes the device that the client's certificate names. Or `!file` with a module that
   * exports `authenticate`.
   */
  authenticate: moduleFields.shape.authenticate,
});
