import type { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import { watchCertificates } from '../../../io/tls/certificates.ts';
import { type ClientTls, type ConnectTls, toConnectTls } from '../../../io/tls/tls-options.ts';
import type { HostNode } from '../../../host/host-node.ts';
import type { HostParts } from '../../../host/host-parts.ts';
import type { Revocation } from '../../../cluster/access/revocations.ts';
import type { DeviceProtocol } from '../../devices/api/device.ts';

/** What the broker provides to its _logins_, the authentication methods in its option `logins`, when it opens them. */
export interface LoginDeps {
  readonly parts: HostParts;
  readonly node: HostNode;
  readonly files: WatchedFiles;
  /** The device protocol of the broker. Undefined for the default, JSON. */
  readonly protocol?: DeviceProtocol | undefined;
  /** Ends the clients and sessions of a user whose password or permissions have changed. */
  readonly revoke: (user: string, revocation: Revocation) => void;
  /**
   * Registers a test for the user names of a login that has a list of users. Such a name may be logged, whereas an
   * unknown name could be a device's access token.
   */
  readonly addUsers?: ((has: (user: string) => boolean) => void) | undefined;
  /** Registers a function that is called when the broker stops. */
  readonly onStop: (stop: () => void | Promise<void>) => void;
}

/**
 * Watches the certificate files, and returns a function that gives the current TLS options for connecting to a login's
 * server. Rejects with `invalid-options`.
 */
export function watchLoginTls(tls: ClientTls, { files }: LoginDeps): Promise<() => ConnectTls> {
  return watchCertificates(files, tls, (certificates) => toConnectTls({ ...tls, ...certificates }));
}
