import { timeToText } from '../base/date-text.ts';
import type { Unlisten } from '../base/listeners.ts';
import { healthOf, type HealthFinding } from '../host/node-health.ts';
import { expiresSoon } from '../host/expires-soon.ts';
import type { FeatureHost } from '../host/feature.ts';
import { healthMetrics } from '../host/health-metrics.ts';
import type { HostParts } from '../host/host-parts.ts';
import { healthAgeMaxMs, reportHealth } from '../host/report-health.ts';
import { keepUpdated } from '../io/metrics/metric-updates.ts';
import { spaceForFiles, headroomOf } from '../io/storage/disk-watch.ts';
import { listCertificateFailures, listCertificates, type Validity } from '../io/tls/used-certificates.ts';

const mebibyte = 0x10_0000;

/**
 * Adds the health checks that belong to no feature, and exports all checks to the metrics and the log while the node
 * runs.
 */
export function watchHealth(host: FeatureHost): void {
  const { parts, stopRequested } = host;
  const health = healthOf(host);
  health.addCheck(
    () => [...checkExpiry(parts), ...checkNotYetValid(parts), ...checkCertificateFiles(parts)],
    'certificate',
  );
  health.addCheck(() => checkDisk(host), 'disk');
  health.addCheck(() => checkStartup(host), 'resource');
  stopRequested.listen(reportHealth(parts, health));
  stopRequested.listen(exportCertificateMetrics(parts));
}

/** The other certificates of a chain or CA list, except expired ones, which evidently are not needed. */
function listValidOthers({ name, others = [] }: Validity, nowMs: number): readonly Validity[] {
  const valid = others.filter(({ expiresMs }) => nowMs < expiresMs);
  return Array.from(valid, (other) => ({ ...other, name: `${other.name} in ${name}` }));
}

function checkExpiry({ clock }: HostParts): readonly HealthFinding[] {
  const nowMs = clock.wallMs();
  const remedy = 'Renew it. The node reads a replaced file by itself.';
  return listCertificates(clock)
    .flatMap((one) => [one].concat(listValidOthers(one, nowMs)))
    .filter((one) => expiresSoon(one, nowMs))
    .map(({ name, expiresMs }) => {
      const [subject, time] = [`certificate ${name}`, timeToText(expiresMs)];
      if (nowMs < expiresMs) return { kind: 'notice', subject, message: `It expires at ${time}.`, remedy };
      return { kind: 'stopped', subject, message: `It expired at ${time}, so new connections fail.`, remedy };
    });
}

function checkNotYetValid({ clock }: HostParts): readonly HealthFinding[] {
  return listCertificates(clock).flatMap(({ name, usableMs = 0 }): readonly HealthFinding[] => {
    if (clock.wallMs() >= usableMs) return [];
    const message = `It is not valid before ${timeToText(usableMs)}, so new connections fail.`;
    const remedy = 'Use the earlier one until then, or correct the clock of this node or of the issuer.';
    return [{ kind: 'stopped', subject: `certificate ${name}`, message, remedy }];
  });
}

function checkCertificateFiles({ clock }: HostParts): readonly HealthFinding[] {
  return listCertificateFailures(clock).map((failure) => ({
    kind: 'notice',
    subject: 'certificate files',
    message: `They cannot be used: ${failure}`,
    remedy: 'Correct them before the node restarts. Until then, listeners and links use the earlier content.',
  }));
}

/**
 * Exports the seconds until each certificate expires, and removes the gauges of certificates that are no longer used.
 */
function exportCertificateMetrics(parts: HostParts): Unlisten {
  const { clock, metrics } = parts;
  const gauge = healthMetrics.certificate;
  let exportedNames = new Set<string>();
  return keepUpdated(parts, healthAgeMaxMs, () => {
    const all = listCertificates(clock);
    for (const { name, expiresMs } of all) {
      exportedNames.delete(name);
      gauge.in(metrics, { certificate: name }).set(Math.floor((expiresMs - clock.wallMs()) / 1000));
    }
    for (const certificate of exportedNames) metrics.forget?.(gauge.name, { certificate });
    exportedNames = new Set(all.map(({ name }) => name));
  });
}

/**
 * Checks the free disk space. The check fails as soon as the first writes are refused, which is before any stream drops
 * records.
 */
function checkDisk({ name, storage }: FeatureHost): readonly HealthFinding[] {
  const space = storage?.lastSpace?.();
  // No finding while at least 20% or 8 GiB are free.
  if (space === undefined || space.freeBytes >= Math.min(space.totalBytes * 0.2, 8192 * mebibyte)) return [];
  const free = `${Math.floor(space.freeBytes / mebibyte)} of ${Math.floor(space.totalBytes / mebibyte)} MiB are free`;
  const about = {
    subject: `disk of node ${name}`,
    remedy: 'Lower the retention of streams and histories, remove a stream, or enlarge the disk.',
  };
  const headroom = headroomOf(space);
  if (headroom.untilFullBytes < 0) return [{ ...about, kind: 'stopped', message: `It is full: ${free}.` }];
  // File uploads are the first writes to be refused.
  if (spaceForFiles(headroom) < 0) return [{ ...about, kind: 'at-risk', message: `It is nearly full: ${free}.` }];
  return [{ ...about, kind: 'notice', message: `Only ${free}.` }];
}

function checkStartup({ startup }: FeatureHost): readonly HealthFinding[] {
  return startup
    .parts()
    .filter(({ state }) => state === 'failed' || state === 'starting')
    .map(({ name, reason = 'It is still starting.' }) => ({
      kind: 'stopped',
      subject: name,
      message: reason,
      remedy: 'Correct the cause, and restart the node.',
    }));
}
