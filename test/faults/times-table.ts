import { median } from '../../bench/harness/stats.js';
import { alignRows } from '../../bench/harness/table.js';
import type { Measured } from './trial-run.js';
import { workloads } from './workloads.js';

const recoveryGoalSeconds = 15;

/** The times of each fault and workload beside their goals, as medians over the seeds. */
export function timesToText(measured: readonly Measured[]): string {
  return (['copies', 'plain'] as const)
    .flatMap((cluster) => {
      const own = measured.filter(({ trial }) => trial.cluster === cluster);
      if (own.length === 0) return [];
      return [
        toTable('seconds without a success on the healthy nodes', own, 'waitMs'),
        toTable('seconds from the end of the fault until writes work on all nodes', own, 'recoveryMs'),
      ];
    })
    .join('\n\n');
}

function toTable(title: string, measured: readonly Measured[], time: 'waitMs' | 'recoveryMs'): string {
  const names = [...new Set(measured.map(({ workload }) => workload))];
  const hasCopies = measured.some(({ trial }) => trial.cluster === 'copies');
  const faults = new Map(measured.map(({ trial }) => [trial.name, trial.fault]));
  const rows = Array.from(faults, ([name, { goalSeconds }]) => {
    const own = measured.filter(({ trial }) => trial.name === name);
    const goal = time === 'waitMs' ? goalSeconds : recoveryGoalSeconds;
    const cells = names.map((workload) => {
      const times = own.flatMap((one) => (one.workload === workload ? (one[time] ?? []) : []));
      const kind = workloads[workload];
      const isExempt = kind?.isBackground ?? (time === 'waitMs' && kind?.waitsForSession);
      return toCell(times, isExempt ? undefined : goal);
    });
    return [name, String(own.length / names.length), String(goal ?? '-'), ...cells];
  });
  const head = `${hasCopies ? 'With' : 'Without'} the switch copies: ${title} (medians; * is above the goal)`;
  return `${head}\n${alignRows([['fault', 'seeds', 'goal', ...names], ...rows], 1)}`;
}

function toCell(timesMs: readonly number[], goalSeconds = Infinity): string {
  if (timesMs.length === 0) return '-';
  const seconds = median(timesMs) / 1000;
  return `${seconds > goalSeconds ? '*' : ''}${seconds.toFixed(1)}`;
}
