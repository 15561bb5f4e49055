/** Reconnect storms: a fleet connects at once, and comes back after its servers are killed or restarted. */
import { mkdirSync, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { createSecureContext } from 'node:tls';
import { errorText } from '../../../src/base/errors.ts';
import { pause } from '../../harness/clock.ts';
import { keepLines } from '../../harness/lines.ts';
import { Sheet } from '../../harness/sheet.ts';
import { readFilesMax } from '../../plant/costs.ts';
import { measurePhase, type PhaseFigures, type Scene } from './measure-phase.ts';
import { Server } from './server.ts';
import type { System } from './site.ts';
import { StormFleet } from './storm-fleet.ts';
import { addStormLines, describeStorm, type StormResult } from './storm-lines.ts';
import { parseStormOptions, type StormOptions, type SystemName } from './storm-options.ts';
import { configureSystem, createCertificate, findMissingServer } from './systems.ts';

/** Files that this process needs besides the sockets of the devices. */
const spareFiles = 100;
/** The work that follows the import of the devices should not count for the first phase. */
const restMs = 5000;
/** A report counts as lost when no further one has turned up for this long. */
export const searchMs = 30_000;

/** Returns the exit code. Only this build can fail the bench; what happens to another system is a result. */
export async function runStorm(words: readonly string[]): Promise<number> {
  const options = parseStormOptions(words);
  const files = options.count + spareFiles;
  if (files > readFilesMax()) throw new Error(`${options.count} devices need ${files} open files; raise ulimit -n`);
  const parent = resolve(options.keep ?? tmpdir());
  mkdirSync(parent, { recursive: true });
  const sheet = new Sheet('storms', describeStorm(options));
  let exitCode = 0;
  for (const name of options.systems) {
    const result: StormResult = { phases: new Map() };
    const why = findMissingServer(name);
    if (why === undefined) {
      const folder = mkdtempSync(join(parent, `storm-${name}-`));
      const hasPassed = await runSystem(name, folder, options, result).catch((cause: unknown) => {
        console.error(`${name} has failed: ${errorText(cause)}`);
        result.absence ??= { kind: 'failed', why: errorText(cause) };
        return false;
      });
      if (options.keep === undefined) rmSync(folder, { recursive: true });
      if (!hasPassed && name === 'scalebus') exitCode = 1;
    } else {
      console.error(`${name} is left out: ${why}`);
      result.absence = { kind: 'skipped', why };
    }
    const keptCount = sheet.lines.length;
    addStormLines(sheet, name, result, options);
    if (options.isKept) keepLines('storms', sheet.lines.slice(keptCount));
  }
  return exitCode;
}

/** How many acknowledged reports are missing, once `patienceMs` have passed without progress. */
export async function countLost(
  acknowledged: readonly number[],
  readNumbers: System['readNumbers'],
  patienceMs: number,
): Promise<number> {
  const missing = new Set(acknowledged);
  for (let foundMs = performance.now(); ; await pause(1000)) {
    const before = missing.size;
    for (const n of await readNumbers()) missing.delete(n);
    if (missing.size < before) foundMs = performance.now();
    if (missing.size === 0 || performance.now() - foundMs >= patienceMs) return missing.size;
  }
}

async function runSystem(
  name: SystemName,
  folder: string,
  options: StormOptions,
  result: StormResult,
): Promise<boolean> {
  const tls = options.tls ? await createCertificate(folder) : undefined;
  const system = await configureSystem(name, { folder, count: options.count, tls, lingerMaxMs: options.lingerMaxMs });
  (options.json ? console.error : console.log)(`${system.name}: ${system.guarantee}`);
  const servers = system.commands.map((command, index) => new Server(command, join(folder, `n${index}.log`)));
  const ports = system.commands.map(({ port }) => port);
  const fleet = new StormFleet(
    options.count,
    ports,
    servers,
    tls && createSecureContext({ ca: readFileSync(tls.cert) }),
  );
  try {
    await Promise.all(servers.map((server) => server.start()));
    await system.prepare(servers);
    await system.checkReplicas?.();
    await pause(restMs * options.watchFactor);
    return await runPhases(system, { servers, fleet, options }, result);
  } finally {
    fleet.stop();
    system.close?.();
    await Promise.all(servers.map((server) => server.stop('SIGKILL')));
  }
}

/** Prints each row at once, so that a run that is cut short leaves its figures. */
async function runPhases(system: System, scene: Scene, result: StormResult): Promise<boolean> {
  const { servers, fleet, options } = scene;
  const name = `${options.count} reconnecting devices${options.tls ? ' with TLS' : ''}`;
  const print = (phase: string, figures: object, text: string): void => {
    const row = { name, system: system.name, phase, ...figures };
    console.log(options.json ? JSON.stringify(row) : `${system.name}, ${name}, ${phase}: ${text}`);
  };
  let hasPassed = true;
  for (const phase of options.phases) {
    if (servers.length === 1 && (phase === 'kill' || phase === 'back')) {
      console.error(`${system.name} has one server, so it has no phase ${phase}`);
      continue;
    }
    const figures = await measurePhase(phase, scene);
    print(phase, figures, figuresToText(figures));
    result.phases.set(phase, figures);
    hasPassed &&= figures.servedS !== undefined && figures.dropped === 0;
    if (figures.servedS !== undefined) continue;
    result.absence = { kind: 'failed', why: `the fleet was not served in the phase ${phase}` };
    break;
  }
  fleet.stop();
  const acknowledged = fleet.listAcknowledged();
  const lostReports = await countLost(acknowledged, system.readNumbers, searchMs * options.watchFactor);
  const lostSessions = fleet.devices.reduce((sum, device) => sum + device.lostSessions, 0);
  result.losses = { lostReports, lostSessions };
  const text = `${lostReports} of ${acknowledged.length} acknowledged reports and ${lostSessions} sessions are lost`;
  print('check', { reports: acknowledged.length, lostReports, lostSessions }, text);
  if (servers.every(({ pid }) => pid !== undefined)) await system.checkReplicas?.();
  return hasPassed && lostReports + lostSessions === 0;
}

function figuresToText(row: PhaseFigures): string {
  return [
    row.servedS === undefined
      ? `NOT served within the limit (${row.servedPercent} %)`
      : `served after ${row.servedS} s`,
    `longest absence ${row.awayMaxS} s`,
    `${row.logins} logins, ${row.loginsPerS} a second`,
    `${row.connectTimeouts} connects and ${row.ackTimeouts} acknowledgements timed out`,
    `${row.refused} refused, ${row.unreachable} unreachable, ${row.dropped} dropped by healthy servers`,
    `p99 ${row.p99Ms} ms`,
    `${row.memoryMiB} MiB`,
    `${row.cpuS} s of CPU time in ${row.lengthS} s, and ${row.devicesCpuS} s for the devices`,
    `devices by server ${row.devicesByServer.join(', ')}`,
  ].join('; ');
}
