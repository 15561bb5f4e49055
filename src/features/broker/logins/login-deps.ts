import type { WatchedFiles } from '../../../io/nodejs/watched-files.js';
import { watchCertificates } from '../../../io/tls/certificates.js';
import { type ClientTls, type ConnectTls, toConnectTls } from '../../../io/tls/tls-options.js';
import type { HostNode } from '../../../host/host-node.js';
import type { HostParts } from '../../../host/host-parts.js';

/** What logins need. */
export interface LoginDeps {
  readonly parts: HostParts;
  readonly node: HostNode;
  readonly files: WatchedFiles;
  /** Disconnects the clients of users whose password or rights have changed. */
  readonly revoke: (users: ReadonlySet<string>) => void;
  /** Registers what ends with the broker. */
  readonly onStop: (stop: () => void | Promise<void>) => void;
}

/** The result gives the options for a new connection to the server of a login. Rejects with `invalid-options`. */
export function watchLoginTls(tls: ClientTls, { files }: LoginDeps): Promise<() => ConnectTls> {
  return watchCertificates(files, tls, (certificates) => toConnectTls({ ...tls, ...certificates }));
}
