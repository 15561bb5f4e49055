/**
 * Keeps the list of a node's MQTT listeners for devices, so that the console can show people where and how to connect a
 * device.
 */
import type { Unlisten } from '../../../base/listeners.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { hostOf } from '../../../host/host-of.ts';

/**
 * How a device logs in.
 * - `none`: without a user name.
 * - `device`: with its name and its secret `password`.
 * - `token`: with its secret `accessToken` as the user name.
 * - `other`: in another way, such as with an account or a certificate.
 */
export type ListenerLogin = 'none' | 'device' | 'token' | 'other';

/** An address at which a node accepts MQTT devices. */
export interface MqttDeviceListener {
  readonly scheme: 'mqtt' | 'mqtts';
  /** `0.0.0.0` or `::` if it listens on every address of its machine. */
  readonly host: string;
  readonly port: number;
  /** The names of its protocols, such as `json`. */
  readonly protocols: readonly string[];
  readonly logins: readonly ListenerLogin[];
  /** True if clients must present a certificate. */
  readonly needsCertificate: boolean;
}

/** The open listeners of a node. */
export function deviceListenersOf(node: HostNode): Set<MqttDeviceListener> {
  return hostOf(node).keep('listeners of devices', () => new Set<MqttDeviceListener>());
}

/** Shows a listener to operators, until the returned function is called. */
export function showDeviceListener(
  node: HostNode,
  listener: Omit<MqttDeviceListener, 'protocols'>,
  { name }: { readonly name: string } = { name: 'json' },
): Unlisten {
  const listeners = deviceListenersOf(node);
  // The name of a combined protocol is the names of its parts, joined by `+`.
  const listenerInfo = { ...listener, protocols: name.split('+') };
  listeners.add(listenerInfo);
  return () => void listeners.delete(listenerInfo);
}
