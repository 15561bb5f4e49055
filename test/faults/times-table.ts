import { median } from '../../bench/harness/stats.ts';
import { alignRows } from '../../bench/harness/table.ts';
import type { Measured } from './trial-run.ts';
import { workloads } from './workloads.ts';

const recoveryGoalSeconds = 15;

/** The times of each fault and workload beside their goals, as medians over the seeds. */
export function timesToText(measured: readonly Measured[]): string {
  if (measured.length === 0) return '';
  const slowed = measured.filter(({ trial }) => trial.fault.goalSlowdown !== undefined);
  const slowdownTitle = 'The median write on the healthy nodes, as a multiple of that before the fault';
  return [
    toTable('Seconds without a success on the healthy nodes', measured, 'waitMs'),
    toTable('Seconds from the end of the fault until writes work on all nodes', measured, 'recoveryMs'),
    ...(slowed.length === 0 ? [] : [toTable(slowdownTitle, slowed, 'slowdown')]),
  ].join('\n\n');
}

function toTable(title: string, measured: readonly Measured[], time: 'waitMs' | 'recoveryMs' | 'slowdown'): string {
  const names = [...new Set(measured.map(({ workload }) => workload))];
  const faults = new Map(measured.map(({ trial }) => [trial.name, trial.fault]));
  const rows = Array.from(faults, ([name, { goalSeconds, goalSlowdown }]) => {
    const own = measured.filter(({ trial }) => trial.name === name);
    const goal = { waitMs: goalSeconds, recoveryMs: recoveryGoalSeconds, slowdown: goalSlowdown }[time];
    const cells = names.map((workload) => {
      const times = own.flatMap((one) => (one.workload === workload ? (one[time] ?? []) : []));
      const kind = workloads[workload];
      const isExempt = kind?.isBackground ?? (time === 'waitMs' && kind?.waitsForSession);
      return toCell(time === 'slowdown' ? times : times.map((ms) => ms / 1000), isExempt ? undefined : goal);
    });
    return [name, String(own.length / names.length), String(goal ?? '-'), ...cells];
  });
  const head = `${title} (medians; * is above the goal)`;
  return `${head}\n${alignRows([['fault', 'seeds', 'goal', ...names], ...rows], 1)}`;
}

function toCell(figures: readonly number[], goal = Infinity): string {
  if (figures.length === 0) return '-';
  const figure = median(figures);
  return `${figure > goal ? '*' : ''}${figure.toFixed(1)}`;
}
