/**
 * The only module that reads certificate and key files. All failures are `invalid-options` errors that name the files.
 */
import { createSecureContext } from 'node:tls';
import type { Clock } from '../../base/clock.ts';
import type { Logger } from '../../base/logger.ts';
import { readFiles, WatchedFiles } from '../nodejs/watched-files.ts';
import {
  type Certificates,
  type ClientTls,
  type ConnectTls,
  isPem,
  listTlsFiles,
  pemFields,
  toConnectTls,
} from './tls-options.ts';
import { registerCertificates, readValidities } from './used-certificates.ts';

/** Reads the files once. */
export function readCertificates(tls: Certificates): Promise<Certificates> {
  return readFiles(listTlsFiles(tls), (...contents) => toCertificates(tls, contents));
}

/**
 * Calls `use` with the certificates, now and after each change of their files. Resolves with a getter for the last
 * successful result of `use`. Until `files` is stopped, the certificates are also registered with the node, which warns
 * before they expire.
 */
export async function watchCertificates<T>(
  files: WatchedFiles,
  tls: Certificates,
  use: (certificates: Certificates) => T,
): Promise<() => T> {
  const paths = listTlsFiles(tls);
  const current = await files.watch(paths, (...contents) => {
    const certificates = toCertificates(tls, contents);
    return { value: use(certificates), validities: readValidities(certificates, tls) };
  });
  files.onStop(
    registerCertificates(
      files.clock,
      () => current().validities,
      () => files.failuresOf(paths),
    ),
  );
  return () => current().value;
}

/**
 * TLS options for a client that reconnects repeatedly. The certificate files are watched from the first use until
 * `stop`.
 */
export class WatchedTls {
  readonly #tls: ClientTls;
  readonly #files: WatchedFiles;
  #watch: Promise<() => ConnectTls> | undefined;

  constructor(tls: ClientTls, parts: { readonly clock: Clock; readonly logger: Logger }) {
    this.#tls = tls;
    this.#files = new WatchedFiles(parts);
  }

  /** The options for a new connection. After a failure, the next call retries. */
  async current(): Promise<ConnectTls> {
    this.#watch ??= watchCertificates(this.#files, this.#tls, (certificates) =>
      toConnectTls({ ...this.#tls, ...certificates }),
    );
    try {
      return (await this.#watch)();
    } catch (error) {
      this.#watch = undefined;
      throw error;
    }
  }

  stop(): void {
    this.#files.stop();
  }
}

/**
 * Replaces each file path in `tls` with the file's content, and validates the result. `contents` is in the order of
 * `listTlsFiles`.
 */
function toCertificates(tls: Certificates, contents: readonly string[]): Certificates {
  // Reject empty files too: with an empty `ca`, Node.js would trust all public CAs.
  if (!contents.every(isPem)) throw new TypeError('expected PEM text, which begins with -----BEGIN');
  const paths = listTlsFiles(tls);
  const certificates: { -readonly [Name in keyof Certificates]: Certificates[Name] } = {};
  for (const name of pemFields) {
    const pemOrPath = tls[name];
    if (pemOrPath !== undefined) certificates[name] = contents[paths.indexOf(pemOrPath)] ?? pemOrPath;
  }
  if (tls.passphrase !== undefined) certificates.passphrase = tls.passphrase;
  // This throws for a wrong passphrase, and for a key that does not match the certificate, as in the middle of a
  // renewal.
  createSecureContext(certificates);
  return certificates;
}
