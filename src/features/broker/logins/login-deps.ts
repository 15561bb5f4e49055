import type { WatchedFiles } from '../../../io/nodejs/watched-files.js';
import { watchCertificates } from '../../../io/tls/certificates.js';
import { type ClientTls, type ConnectTls, toConnectTls } from '../../../io/tls/tls-options.js';
import type { HostNode } from '../../../host/host-node.js';
import type { HostParts } from '../../../host/host-parts.js';
import type { Revocation } from '../../../cluster/access/revocations.js';
import type { DeviceProtocol } from '../../devices/api/device.js';

/** What logins need. */
export interface LoginDeps {
  readonly parts: HostParts;
  readonly node: HostNode;
  readonly files: WatchedFiles;
  /** That of the broker's devices, unless it is the usual one. */
  readonly protocol?: DeviceProtocol | undefined;
  /** Ends the clients and sessions of a user whose password or rights have changed. */
  readonly revoke: (user: string, revocation: Revocation) => void;
  /** Takes a test for the names that a login has a list of. Such a name is no token. */
  readonly addUsers?: ((has: (user: string) => boolean) => void) | undefined;
  /** Registers what ends with the broker. */
  readonly onStop: (stop: () => void | Promise<void>) => void;
}

/** The result gives the options for a new connection to the server of a login. Rejects with `invalid-options`. */
export function watchLoginTls(tls: ClientTls, { files }: LoginDeps): Promise<() => ConnectTls> {
  return watchCertificates(files, tls, (certificates) => toConnectTls({ ...tls, ...certificates }));
}
