import type { Address } from '../../../core/address.js';
import { addressToText, isLoopbackHost } from '../../../core/address.js';
import { ClusterError } from '../../../core/errors.js';
import { checkInteger, withoutUndefined } from '../../../core/option-checks.js';
import type { Authenticate } from '../../devices/api/device.js';

/** Options of an MQTT listener. Limits count for each connection unless they say otherwise. */
export interface MqttOptions {
  /** The address to listen on. Port 0 takes any free port. */
  readonly listen: Address;
  /**
   * Decides which clients may connect and which devices each of them may speak for. Without this hook every client may speak for every
   * device, so the listener then accepts only loopback addresses, unless `insecure` is true.
   */
  readonly authenticate?: Authenticate;
  /** Allows a listener without `authenticate` on addresses that other machines can reach. @defaultValue false */
  readonly insecure?: boolean;
  /** Open connections of the whole listener. Further ones are closed at once. @defaultValue 20000 */
  readonly clientsMax?: number;
  /**
   * Connections of the whole listener that are in their CONNECT phase at the same time. Four times as many can wait in a queue; further ones
   * are closed at once. @defaultValue 1024
   */
  readonly connectingMax?: number;
  /** Longest time for CONNECT and authentication, and longest time in the queue before, in milliseconds. @defaultValue 10000 */
  readonly connectTimeoutMs?: number;
  /** Largest accepted packet, in bytes. A slow sender can occupy that much memory. @defaultValue 262144 */
  readonly packetBytesMax?: number;
  /** Largest accepted CONNECT packet, in bytes: the memory that a client can use before authentication. @defaultValue 16384 */
  readonly connectBytesMax?: number;
  /** Longest keep-alive period of MQTT 5 clients, in milliseconds. MQTT 3.1.1 clients choose their own. @defaultValue 1200000 */
  readonly keepAliveMaxMs?: number;
  /** Longest silence of an MQTT 3.1.1 client without keep-alive, in milliseconds. @defaultValue 3600000 */
  readonly idleMs?: number;
  /** Messages that wait for an acknowledgement, in each direction. MQTT calls it Receive Maximum. @defaultValue 32 */
  readonly inFlightMax?: number;
  /** QoS 1 messages that can wait to be sent to a client. Further ones are refused with `overloaded`. @defaultValue 128 */
  readonly queueMax?: number;
  /** Bytes that can wait to be sent to a client. Above it the client is not read, and QoS 0 messages to it are refused. @defaultValue 262144 */
  readonly bufferedBytesMax?: number;
  /** Longest wait for the acknowledgement of a client, in milliseconds. After it the client is disconnected. @defaultValue 30000 */
  readonly ackTimeoutMs?: number;
  /** Topic filters that a client can subscribe to. @defaultValue 64 */
  readonly filtersMax?: number;
  /** Longest time that `stop` waits for connections to send their last bytes, in milliseconds. @defaultValue 1000 */
  readonly stopTimeoutMs?: number;
}

/** `MqttOptions` with all defaults. */
export interface ResolvedMqttOptions extends Required<Omit<MqttOptions, 'authenticate'>> {
  readonly authenticate: Authenticate | undefined;
}

/** Applies defaults and checks all values. Throws `invalid-options` or `insecure-address` with the name of the option. */
export function resolveMqttOptions(options: MqttOptions): ResolvedMqttOptions {
  const resolved: ResolvedMqttOptions = {
    ...defaults,
    ...withoutUndefined(options),
    authenticate: options.authenticate,
  };
  for (const [name, value] of Object.entries(resolved)) {
    if (typeof value === 'number') checkInteger(`option ${name}`, value, 1, limits[name] ?? Number.MAX_SAFE_INTEGER);
  }
  if (resolved.authenticate === undefined && !resolved.insecure && !isLoopbackHost(resolved.listen.host)) {
    const where = addressToText(resolved.listen);
    const why = `option listen is ${where}, which other machines can reach, and every client could connect; give authenticate, or insecure: true`;
    throw new ClusterError('insecure-address', why);
  }
  return resolved;
}

const defaults = {
  insecure: false,
  clientsMax: 20_000,
  connectingMax: 1024,
  connectTimeoutMs: 10_000,
  packetBytesMax: 262_144,
  connectBytesMax: 16_384,
  keepAliveMaxMs: 1_200_000,
  idleMs: 3_600_000,
  inFlightMax: 32,
  queueMax: 128,
  bufferedBytesMax: 262_144,
  ackTimeoutMs: 30_000,
  filtersMax: 64,
  stopTimeoutMs: 1000,
};

/** Limits of the protocol itself. */
const limits: Readonly<Record<string, number>> = { inFlightMax: 65_535 };
