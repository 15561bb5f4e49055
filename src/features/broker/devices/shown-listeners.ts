/**
 * Describes the MQTT listeners of a node to operators who want to connect a device: the address of each one, and which
 * credentials a device needs there.
 */
import { type Address, findAddress } from '../../../base/address.ts';
import type { Unlisten } from '../../../base/listeners.ts';
import type { HostNode } from '../../../host/host-node.ts';
import { clientCertificates } from '../../../io/tls/tls-options.ts';
import { type ListenerLogin, showDeviceListener } from '../../devices/api/device-listeners.ts';
import type { Authenticate } from '../../devices/api/device.ts';
import { isHook } from '../../devices/api/directory.ts';
import type { BrokerListener, BrokerSettings } from '../broker-settings.ts';
import type { ResolvedLogin } from '../logins/login-options.ts';

/**
 * Returns the kind of credentials that a device needs for a login method: `none`, its name and password (`device`), an
 * access token (`token`), or `other`.
 */
export function toListenerLogin(node: HostNode, login: ResolvedLogin | Authenticate): ListenerLogin {
  // A function that is not the application's own hook is the built-in device login.
  if (typeof login === 'function') return isHook(node, login) ? 'other' : 'device';
  if (login.kind === 'anonymous') return 'none';
  if (login.kind === 'device-tokens') return 'token';
  return login.kind === 'devices' ? 'device' : 'other';
}

/** Shows a listener of a broker to operators, if a plain MQTT client can be a device there. */
export function showBrokerListener(
  { node, settings }: { readonly node: HostNode; readonly settings: BrokerSettings },
  { scheme, advertise, mountPoint, access, tls }: BrokerListener,
  local: Address,
): Unlisten {
  const { devices = false } = settings.options;
  if (devices === false || mountPoint !== undefined || (scheme !== 'mqtt' && scheme !== 'mqtts')) {
    return () => undefined;
  }
  const { host, port } = findAddress(advertise ?? '') ?? local;
  const logins = new Set(access.logins.map((login) => toListenerLogin(node, login)));
  const needsCertificate = clientCertificates(tls) === 'required';
  return showDeviceListener(
    node,
    { scheme, host, port, logins: logins.size === 0 ? ['none'] : [...logins], needsCertificate },
    devices === true ? undefined : devices.protocol,
  );
}
