import type { Unlisten } from '../base/listeners.ts';
import { onGrid } from '../base/time/grid.ts';
import { keepUpdated } from '../io/metrics/metric-updates.ts';
import { type CheckedFinding, type NodeHealth, type HealthCheck, healthChecks, listNames } from './node-health.ts';
import { healthMetrics } from './health-metrics.ts';
import type { HostParts } from './host-parts.ts';

type Parts = Pick<HostParts, 'clock' | 'logger' | 'metrics'>;

/** Maximum age of the health metrics. They are cached because a check may visit every rule or stream. */
export const healthAgeMaxMs = 5000;
const logPeriodMs = 60_000;
/**
 * Log periods after which a finding is logged as a warning. This matches the delay of the shipped alerts. Findings
 * caused by a node restart have cleared by then, and need no operator.
 */
const periodsToWarn = 5;
/**
 * How long a data loss makes its check fail in the metric. The loss stays listed until the node restarts, but its alert
 * must end, or it would mask every later failure of the same check.
 */
const lossAlertMs = 3_600_000;

/**
 * Exports the health findings of a node, which are its warnings and notices, to its metric and its log, until the
 * returned function is called. For each check, the metric is 0 without findings, 2 with an urgent one, and otherwise 1.
 */
export function reportHealth(parts: Parts, health: NodeHealth): Unlisten {
  const seenAtMs = new WeakMap<CheckedFinding, number>();
  const isUrgent = (finding: CheckedFinding): boolean => {
    if (finding.kind !== 'lost') return finding.kind !== 'notice';
    const sinceMs = seenAtMs.get(finding) ?? parts.clock.now();
    seenAtMs.set(finding, sinceMs);
    return parts.clock.now() - sinceMs < lossAlertMs;
  };
  const update = (findings: readonly CheckedFinding[]): void => {
    for (const check of healthChecks) {
      const checkFindings = findings.filter((finding) => finding.check === check);
      const level = checkFindings.map(isUrgent).includes(true) ? 2 : Math.min(checkFindings.length, 1);
      healthMetrics.health.in(parts.metrics, { check }).set(level);
    }
  };
  const stopMetric = keepUpdated(parts, healthAgeMaxMs, () => update(health.findings()));
  const stopLog = logFindings(parts, health);
  return () => {
    stopMetric();
    stopLog();
    update([]);
  };
}

/** Logs each finding as info when it is new, and as a warning when it has lasted for `periodsToWarn` periods. */
function logFindings({ clock, logger }: Parts, health: NodeHealth): Unlisten {
  let previousFindings: readonly CheckedFinding[] = [];
  let ageInPeriods = new Map<string, number>();
  // Logs one line per check, so that a thousand rules failing for the same cause share a line.
  const log = (level: 'info' | 'warn', check: HealthCheck, findings: readonly CheckedFinding[]): void => {
    const first = findings.find(({ kind }) => kind !== 'notice') ?? findings[0];
    if (first === undefined) return;
    const subjects = listNames(findings.map(({ subject }) => subject));
    const text = `the health check ${check} ${first.kind === 'notice' ? 'has a notice' : 'fails'}`;
    logger[level](text, { subjects, reason: first.message, remedy: first.remedy });
  };
  return onGrid(clock, logPeriodMs, () => {
    const findings = health.findings();
    ageInPeriods = new Map(findings.map(keyOf).map((key) => [key, (ageInPeriods.get(key) ?? -1) + 1]));
    for (const check of new Set([...previousFindings, ...findings].map((one) => one.check))) {
      const checkFindings = findings.filter((one) => one.check === check);
      const withAge = (count: number): readonly CheckedFinding[] =>
        checkFindings.filter((one) => ageInPeriods.get(keyOf(one)) === count);
      if (checkFindings.length === 0) logger.info(`the health check ${check} passes again`);
      log('info', check, withAge(0));
      log('warn', check, withAge(periodsToWarn));
    }
    previousFindings = findings;
  });
}

function keyOf({ check, kind, subject }: CheckedFinding): string {
  return `${check} ${kind} ${subject}`;
}
