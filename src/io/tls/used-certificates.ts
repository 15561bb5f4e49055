/**
 * Tracks the TLS certificates that a node uses, so that it can warn before one expires and when a file cannot be
 * loaded.
 */
import { X509Certificate } from 'node:crypto';
import type { Clock } from '../../base/clock.ts';
import { textToTime } from '../../base/date-text.ts';
import { errorText, withoutCode } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { type Certificates, listTlsFiles } from './tls-options.ts';

/** The validity period of a certificate, in milliseconds since 1970. */
export interface Validity {
  readonly name: string;
  readonly createdMs: number;
  readonly expiresMs: number;
  /**
   * For a chain, the time from which both the leaf and its issuer are valid. For a CA list, the time from which any of
   * its certificates is valid.
   */
  readonly usableMs?: number;
  /** The other certificates of the chain or CA list, which peers may or may not need. */
  readonly others?: readonly Validity[];
}

/** A user of certificates in the node, such as a listener or a client. Its certificates can be renewed at any time. */
interface CertificateSource {
  readonly current: () => readonly Validity[];
  /** Returns the errors of files that currently cannot be loaded. */
  readonly failures: () => readonly unknown[];
}

/**
 * The certificates in use, keyed by the node's clock: the only object that its links, listeners and clients all share.
 */
const sourcesByClock = new WeakMap<Clock, Set<CertificateSource>>();

/** Registers certificates as used by the node with this clock, until the returned function is called. */
export function registerCertificates(
  clock: Clock,
  current: CertificateSource['current'],
  failures: CertificateSource['failures'] = () => [],
): Unlisten {
  const source = { current, failures };
  const all = sourcesByClock.get(clock) ?? new Set();
  sourcesByClock.set(clock, all.add(source));
  return () => void all.delete(source);
}

/**
 * Lists the certificates that a node uses. If several have the same name, only the one that expires first is listed.
 */
export function listCertificates(clock: Clock): readonly Validity[] {
  const all = [...(sourcesByClock.get(clock) ?? [])].flatMap(({ current }) => current());
  // The last entry for a name overwrites the earlier ones in the map.
  return [...new Map(all.toSorted(latestFirst).map((one) => [one.name, one])).values()];
}

/** Lists the errors of a node's certificate and key files. Each message names its files. */
export function listCertificateFailures(clock: Clock): readonly string[] {
  const errors = [...(sourcesByClock.get(clock) ?? [])].flatMap(({ failures }) => failures());
  return [...new Set(errors.map((error) => withoutCode(errorText(error))))];
}

/**
 * Reads the validity periods of the `cert` and `ca` PEM strings. `paths` has the original options, whose file paths are
 * used as names.
 *
 * A chain (`cert`) expires when its first or second certificate does, that is the leaf or its issuer. Later ones, such
 * as a cross-signed root, are ignored because clients can do without them. A CA list (`ca`) expires with the
 * certificate that lasts longest, because it also contains old ones during a rotation.
 */
export function readValidities(pems: Certificates, paths: Certificates = {}): readonly Validity[] {
  return (['cert', 'ca'] as const).flatMap((field) => {
    // Node.js also accepts bytes and arrays.
    const blocks = [pems[field]].join().match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
    const all = blocks.flatMap((block) => findValidity(block) ?? []);
    // For a CA list, the certificate that expires last. For a chain, the one of the first two that expires first.
    const expiryDefining = (field === 'ca' ? all : all.slice(0, 2)).toSorted(latestFirst).at(field === 'ca' ? 0 : -1);
    if (expiryDefining === undefined) return [];
    const file = listTlsFiles(paths).find((path) => path === paths[field]);
    const { name, createdMs: validFromMs, expiresMs } = expiryDefining;
    const starts = all.map((one) => one.createdMs);
    const usableMs = field === 'ca' ? Math.min(...starts) : Math.max(...starts.slice(0, 2));
    return {
      name: `${file ?? name} (${field})`,
      createdMs: validFromMs,
      expiresMs,
      usableMs,
      others: all.filter((one) => one !== expiryDefining),
    };
  });
}

function latestFirst(left: Validity, right: Validity): number {
  return right.expiresMs - left.expiresMs;
}

function findValidity(pem: string): Validity | undefined {
  try {
    const { subject, subjectAltName = '', validFrom, validTo } = new X509Certificate(pem);
    const name = (subject || subjectAltName).replaceAll('\n', ', ');
    return { name, createdMs: textToTime(validFrom) ?? 0, expiresMs: textToTime(validTo) ?? Infinity };
  } catch {
    // Node.js itself skips a malformed CA, and rejects a malformed certificate.
    return undefined;
  }
}
