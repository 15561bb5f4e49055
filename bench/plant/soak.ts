/** `npm run bench -- plant --soak`: three nodes for a long time, with devices that reconnect and one restart. */
import { errorText } from '../../src/base/errors.ts';
import { soakCase } from '../goals.ts';
import { pause } from '../harness/clock.ts';
import { keepLines, type Outcome } from '../harness/lines.ts';
import { Sheet } from '../harness/sheet.ts';
import { alignRows, amount } from '../harness/table.ts';
import { type BenchOptions, isKept, soakMinutes } from '../options.ts';
import { checkWithNewAlarms, readCpuUs, readMemoryMiB, readOpenFiles, untilStored } from './costs.ts';
import {
  addTrends,
  judgeTrends,
  restartSample,
  type Sample,
  sampleCount,
  sampleFigures,
  type Trend,
} from './flatness.ts';
import type { Progress } from './roaming-fleet.ts';
import { type System, withSystem } from './systems.ts';

const peer = 'scalebus-three-nodes';
const full = { devices: 3000, rate: 500, reconnectsPerSecond: 30 };
const smokeLoad = { devices: 100, rate: 100, reconnectsPerSecond: 20 };

/** It fails if a figure is not flat, and rejects if a report or an alarm is lost. A smoke run judges no figure. */
export async function runSoak(options: BenchOptions): Promise<Outcome> {
  if (process.platform !== 'linux') throw new Error('the soak reads the costs from /proc of Linux');
  const { soak: minutes = soakMinutes, smoke, json } = options;
  const load = smoke ? smokeLoad : full;
  const method = `${load.rate} reports and ${load.reconnectsPerSecond} reconnects a second, ${load.devices} devices`;
  const sheet = new Sheet('soak', method);
  const { samples, progress } = await withSystem('three nodes', { ...load, isSoak: true }, async (system) => {
    await system.fleet.ask('start', load);
    const taken = await takeSamples(system, (minutes * 60_000) / sampleCount, options);
    const end = await system.fleet.ask<Progress>('finish', undefined, 120_000);
    await untilStored(system);
    await checkWithNewAlarms(system, load.devices);
    return { samples: taken, progress: end };
  }).catch((cause: unknown) => {
    // Otherwise the page would keep the verdict of an earlier soak.
    sheet.addAbsent('failed', soakCase, peer, errorText(cause));
    if (isKept(options)) keepLines('soak', sheet.lines);
    throw cause;
  });
  const trends = judgeTrends(samples);
  const notFlat = trends.filter(({ isFlat }) => !isFlat).length;
  if (json) console.log(JSON.stringify({ bench: 'soak', minutes, ...progress, samples, trends }));
  else show(progress, trends);
  if (minutes === soakMinutes) addTrends(sheet, soakCase, peer, trends);
  if (isKept(options)) keepLines('soak', sheet.lines);
  return { lines: sheet.lines, isBroken: false, isFailed: notFlat > 0 && !smoke };
}

async function takeSamples(system: System, periodMs: number, { json }: BenchOptions): Promise<Sample[]> {
  const { fleet, pids, keepers } = system;
  const print = (cells: readonly string[]): void => {
    (json ? console.error : console.log)(cells.map((cell) => cell.padStart(16)).join(''));
  };
  print(['minute', ...sampleFigures]);
  const samples: Sample[] = [];
  const startMs = performance.now();
  while (samples.length < sampleCount) {
    if (samples.length === restartSample) print([await system.restartLeader()]);
    const [sentBefore, cpuBefore] = [await fleet.ask<number>('sent'), readCpuUs(pids())];
    await pause(periodMs);
    const cpuUs = (readCpuUs(pids()) - cpuBefore) / ((await fleet.ask<number>('sent')) - sentBefore);
    const resident = readMemoryMiB(pids());
    // One node after the other, because each stands still while it collects its garbage.
    let liveBytes = 0;
    for (const node of keepers) liveBytes += await node.ask<number>('liveBytes');
    const sample: Sample = {
      'live MiB': liveBytes / 2 ** 20,
      'resident MiB': resident,
      'open files': readOpenFiles(pids()),
      'CPU us': cpuUs,
    };
    samples.push(sample);
    print([((performance.now() - startMs) / 60_000).toFixed(1), ...sampleFigures.map((name) => amount(sample[name]))]);
  }
  return samples;
}

function show({ sent, resent, reconnects, broken }: Progress, trends: readonly Trend[]): void {
  console.log(`\nAll ${sent} reports are stored, and exactly the hot devices have an alarm.`);
  console.log(
    `${reconnects} planned reconnects, ${broken} connections ended or refused by a node, ${resent} reports sent again.\n`,
  );
  const rows = trends.map(({ figure, before, after, growthPercent, growthPercentMax, isFlat }) => [
    figure,
    ...[before, after, growthPercent, growthPercentMax].map(amount),
    isFlat ? 'flat' : 'NOT FLAT',
  ]);
  console.log(alignRows([['of three nodes', 'middle', 'end', 'growth %', 'at most', ''], ...rows], 1));
}
