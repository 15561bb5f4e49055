/**
 * `npm start`: three node processes, twenty devices, rules, and a live view of what the observer sees. A process that dies starts again
 * under its name. `--once` ends when enough events have crossed the cluster, and prints a summary as JSON.
 *
 * To use a copy of this folder elsewhere, install scalebus as the README says, then run `npm pkg set type=module` and
 * `npm install log-update picocolors`.
 */
import { createLogUpdate } from 'log-update';
import { startBoiler } from './boiler.ts';
import { type Fleet, startFleet } from './devices.ts';
import type { View } from './process.ts';
import { startChildren } from './children.ts';
import { viewLines } from './view.ts';

const once = process.argv.includes('--once');
const goal = { reports: 100, alarms: 5, acknowledged: 5 };
const onceTimeoutMs = 180_000;

const startedMs = Date.now();
const screen = createLogUpdate(process.stdout);
const notes: string[] = [];
let view: View | undefined;
let viewAtMs = startedMs;
let fleet: Fleet | undefined;
let devices: Promise<readonly Pick<Fleet, 'stop'>[]> | undefined;
let ending: Promise<void> | undefined;

const children = startChildren({
  onNote: (note) => {
    notes.push(note);
    if (once) process.stderr.write(`${note}\n`);
  },
  onListening: (urls) => {
    devices ??= startDevices(urls);
  },
  onView: (latest) => {
    view = latest;
    viewAtMs = Date.now();
    if (once) checkGoal();
  },
});
const drawing = once ? undefined : setInterval(draw, 500);

const deadline = once
  ? setTimeout(() => end(1, `not reached within ${onceTimeoutMs / 1000} s`), onceTimeoutMs)
  : undefined;
process.on('SIGINT', () => end(0, 'interrupted'));
process.on('SIGTERM', () => end(0, 'interrupted'));

async function startDevices(urls: readonly string[]): Promise<readonly Pick<Fleet, 'stop'>[]> {
  fleet = await startFleet({ urls, count: 20 });
  return [fleet, await startBoiler(urls[0] ?? '')];
}

function checkGoal(): void {
  const seen = view?.seen;
  if (seen === undefined) return;
  if (seen.reports >= goal.reports && seen.alarms >= goal.alarms && seen.acknowledged >= goal.acknowledged) end(0);
}

function end(code: number, reason?: string): void {
  ending ??= stop(code, reason);
}

async function stop(code: number, reason: string | undefined): Promise<void> {
  clearTimeout(deadline);
  clearInterval(drawing);
  const last = view;
  await Promise.all(((await devices) ?? []).map((part) => part.stop()));
  await children.stop();
  screen.done();
  if (once) console.log(JSON.stringify(summarize(last, reason), undefined, 2));
  process.exit(code);
}

function summarize(last: View | undefined, reason: string | undefined): object {
  const sorted = [...(last?.lastRoundTripsMs ?? [])].toSorted((left, right) => left - right);
  return {
    ok: reason === undefined,
    ...(reason === undefined ? {} : { reason, goal }),
    ...last?.seen,
    members: last?.members.map((member) => `${member.name} ${member.status}`).toSorted() ?? [],
    commandMedianMs: sorted[Math.floor(sorted.length / 2)],
    tookMs: Date.now() - startedMs,
  };
}

function draw(): void {
  const viewAgeMs = Date.now() - viewAtMs;
  const { processes, urls, consoleUrl } = children;
  const lines = viewLines({ view, viewAgeMs, fleet, processes, urls, consoleUrl, notes });
  // Clear everything first, because a partial update leaves the ends of longer lines behind.
  screen.clear();
  screen(lines.join('\n'));
}
