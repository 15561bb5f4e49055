import { X509Certificate } from 'node:crypto';
import type { Clock } from '../../base/clock.js';
import { textToTime } from '../../base/date-text.js';
import { errorText, withoutCode } from '../../base/errors.js';
import type { Unlisten } from '../../base/listeners.js';
import { type Certificates, listTlsFiles } from './tls-options.js';

/** When a certificate is valid, in milliseconds since 1970. */
export interface Validity {
  readonly name: string;
  readonly createdMs: number;
  readonly expiresMs: number;
  /** From when its whole chain, or any authority of its list, is valid. */
  readonly usableMs?: number;
  /** The other certificates of its chain or list. Only some peers may need them, or none. */
  readonly others?: readonly Validity[];
}

interface Use {
  readonly current: () => readonly Validity[];
  /** The errors of files that cannot be used now. */
  readonly failures: () => readonly unknown[];
}

/** By the clock of a node, because that is all that its links, listeners and clients have in common. */
const used = new WeakMap<Clock, Set<Use>>();

/** Counts certificates as used by the node of this clock, until the result is called. */
export function noteCertificates(
  clock: Clock,
  current: Use['current'],
  failures: Use['failures'] = () => [],
): Unlisten {
  const use = { current, failures };
  const all = used.get(clock) ?? new Set();
  used.set(clock, all.add(use));
  return () => void all.delete(use);
}

/** The certificates that a node uses. Of those with one name, it lists the one that expires first. */
export function listCertificates(clock: Clock): readonly Validity[] {
  const all = [...(used.get(clock) ?? [])].flatMap(({ current }) => current());
  return [...new Map(all.toSorted(latestFirst).map((one) => [one.name, one])).values()];
}

/** Why files of certificates or keys of a node cannot be used. Each text names its files. */
export function listCertificateFailures(clock: Clock): readonly string[] {
  const errors = [...(used.get(clock) ?? [])].flatMap(({ failures }) => failures());
  return [...new Set(errors.map((error) => withoutCode(errorText(error))))];
}

/**
 * Reads the dates of PEM texts. `given` has their paths, if they come from files. A chain ends with its leaf or the issuer of that, because
 * clients can do without a cross-signed root. A list of authorities ends with the last, because it keeps old ones during a rotation.
 */
export function readValidities(texts: Certificates, given: Certificates = {}): readonly Validity[] {
  return (['cert', 'ca'] as const).flatMap((field) => {
    // Node.js also takes bytes and lists.
    const blocks = [texts[field]].join().match(/-----BEGIN CERTIFICATE-----[^-]+-----END CERTIFICATE-----/g) ?? [];
    const all = blocks.flatMap((block) => findValidity(block) ?? []);
    const decisive = (field === 'ca' ? all : all.slice(0, 2)).toSorted(latestFirst).at(field === 'ca' ? 0 : -1);
    if (decisive === undefined) return [];
    const file = listTlsFiles(given).find((path) => path === given[field]);
    const { name, createdMs, expiresMs } = decisive;
    const starts = all.map((one) => one.createdMs);
    const usableMs = field === 'ca' ? Math.min(...starts) : Math.max(...starts.slice(0, 2));
    return {
      name: `${file ?? name} (${field})`,
      createdMs,
      expiresMs,
      usableMs,
      others: all.filter((one) => one !== decisive),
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
    // Node.js passes over a malformed authority, and itself refuses a malformed certificate.
    return undefined;
  }
}
