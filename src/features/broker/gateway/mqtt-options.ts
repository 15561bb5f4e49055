import { type Address, addressToText, isLoopbackHost } from '../../../base/address.ts';
import { ClusterError } from '../../../base/errors.ts';
import type { Given, Resolved } from '../../../config/field.ts';
import { read } from '../../../config/read.ts';
import type { Authenticate } from '../../devices/api/device.ts';
import { mqttGatewayLimits } from '../options.ts';

/** Options of an MQTT listener. */
export interface MqttOptions extends Given<typeof mqttGatewayLimits> {
  /** The address to listen on. Port 0 takes any free port. */
  readonly listen: Address;
  /**
   * Decides which clients may connect. Without it, the listener accepts only loopback addresses, unless `insecure` is
   * true.
   */
  readonly authenticate?: Authenticate;
  readonly insecure?: boolean;
}

/** `MqttOptions` with all defaults. */
export interface ResolvedMqttOptions extends Resolved<typeof mqttGatewayLimits> {
  readonly listen: Address;
  readonly authenticate: Authenticate | undefined;
}

/**
 * Applies defaults and checks all values. Throws `invalid-options` or `insecure-address` with the name of the option.
 */
export function resolveMqttOptions({
  listen,
  authenticate,
  insecure = false,
  ...rest
}: MqttOptions): ResolvedMqttOptions {
  const limits = read(mqttGatewayLimits, rest, { ownerName: 'an MQTT listener', allowsUnknown: true });
  if (authenticate !== undefined || insecure || isLoopbackHost(listen.host)) return { ...limits, listen, authenticate };
  const why = `option listen is ${addressToText(listen)}, which other machines can reach, and every client could connect; give authenticate, or insecure: true`;
  throw new ClusterError('insecure-address', why);
}
