import { closeSync, existsSync, fstatSync, openSync, readFileSync, statSync, writeSync } from 'node:fs';
import type { Resolved } from '../../../config/field.ts';
import { onAbort } from '../../../base/abort-listener.ts';
import { after } from '../../../base/clock.ts';
import { ClusterError, errorText } from '../../../base/errors.ts';
import { escapeControls } from '../../../base/log-text.ts';
import { withoutUndefined } from '../../../base/option-checks.ts';
import { every } from '../../../base/time/every.ts';
import type { NodeCommandRuntime, CommandRuntime } from '../../../host/commands/command.ts';
import { NodeClock } from '../../../io/nodejs/node-clock.ts';
import type { ProductModel } from '../api/product.ts';
import { nameToRef, refToName } from '../directory/device-name.ts';
import { listNames } from '../models/value-check.ts';
import { productsWire } from '../operations.ts';
import type { DeviceSimulation, SimulationStats } from '../simulated/device-simulation.ts';
import type { SimulatedEvent } from '../simulated/machine/device-plan.ts';
import type { simulationFlags } from '../simulated/options.ts';
import { readOneProduct, startSimulation } from '../simulated/start-simulation.ts';
import { openDeviceFile } from './import-devices.ts';

/** The argument and the flags of `scalebus simulate`. */
export interface SimulateInput extends Resolved<typeof simulationFlags> {
  readonly product: string;
  readonly forMs?: number;
  readonly devices?: string;
  readonly passwords?: string;
  readonly ca?: string;
}

type Passwords = ReadonlyMap<string, string | undefined>;

/** Runs `scalebus simulate`. Fails if no device ever came online. */
export async function runSimulation(work: NodeCommandRuntime, input: SimulateInput): Promise<void> {
  const { product: productOrFile, forMs, devices, passwords, ca, ...flags } = input;
  const product = await findProduct(work, productOrFile);
  const listedPasswords = devices === undefined ? undefined : await readPasswords(devices, product.name);
  if (listedPasswords?.size === 0) {
    throw new ClusterError('invalid-options', `${devices} has no device of ${product.name}`);
  }
  const file = passwords === undefined ? undefined : openPasswordFile(passwords);
  try {
    const hasStoredPasswords = passwords !== undefined && file !== undefined && fstatSync(file).size > 0;
    if (hasStoredPasswords) await prepareAppending(passwords, file, product.name);
    const storedPasswords = hasStoredPasswords ? await readPasswords(passwords, product.name) : undefined;
    const sharedPassword = work.readEnv('SCALEBUS_DEVICE_PASSWORD');
    const storePassword = (id: string, event: SimulatedEvent): void => {
      if (file === undefined || event.kind !== 'provisioned') return;
      const entry = { secrets: { password: event.password } };
      // Write synchronously, because the cluster issues a password only once.
      writeSync(file, `${JSON.stringify({ device: refToName({ product: product.name, id }), entry })}\n`);
    };
    const simulation = await startSimulation({
      ...flags,
      product,
      devices: listedPasswords && [...listedPasswords.keys()],
      password: (id) => storedPasswords?.get(id) ?? listedPasswords?.get(id) ?? sharedPassword,
      productSecret: work.readEnv('SCALEBUS_PRODUCT_SECRET'),
      tls: withoutUndefined({ ca }),
      onEvent: storePassword,
    });
    await watch(work, simulation, forMs);
  } finally {
    if (file !== undefined) closeSync(file);
  }
}

/** Reads the model from a file if the argument looks like a path, and otherwise from the cluster. */
async function findProduct(work: NodeCommandRuntime, productOrFile: string): Promise<ProductModel> {
  if (
    /[/\\]|\.(?:ya?ml|json)$/i.test(productOrFile) ||
    (existsSync(productOrFile) && statSync(productOrFile).isFile())
  ) {
    return readOneProduct(productOrFile);
  }
  const models = new Map<string, ProductModel>();
  await work.connect(async ({ call }) => {
    for (const model of await call(productsWire, undefined)) models.set(model.name, model);
  });
  const model = models.get(productOrFile);
  if (model !== undefined) return model;
  const productList = listNames(Object.fromEntries(models));
  throw new ClusterError(
    'not-found',
    `the cluster has no product ${productOrFile}; ${productList}. Apply it, or give its file`,
  );
}

function openPasswordFile(path: string): number {
  try {
    return openSync(path, 'a', 0o600);
  } catch (cause) {
    throw new ClusterError('invalid-options', `--passwords: ${errorText(cause)}`, { cause });
  }
}

/**
 * Ensures that JSON lines can be appended to the password file. Appending to CSV or to an unterminated line would make
 * the file unreadable, and lose the password.
 */
async function prepareAppending(path: string, file: number, product: string): Promise<void> {
  if ((await openDeviceFile(path, { product })).columns.length > 0) {
    throw new ClusterError(
      'invalid-options',
      `--passwords: ${path} is a table; give it as --devices, and a new file here`,
    );
  }
  if (!readFileSync(path, 'utf8').endsWith('\n')) writeSync(file, '\n');
}

/** Reads the passwords of a product's devices, by id. A later row replaces an earlier one. */
async function readPasswords(path: string, product: string): Promise<Passwords> {
  const found = new Map<string, string | undefined>();
  for await (const row of (await openDeviceFile(path, { product, allowsDuplicates: true })).rows) {
    if ('fault' in row) throw new ClusterError('invalid-value', `${path}:${row.line}: ${row.fault}`);
    const ref = nameToRef(row.device);
    if (ref.product === product) found.set(ref.id, row.entry.secrets?.['password']);
  }
  return found;
}

/** Shows the status periodically until the simulation ends or `forMs` has passed, and then prints a summary. */
async function watch(work: CommandRuntime, simulation: DeviceSimulation, forMs = Infinity): Promise<void> {
  const { terminal } = work;
  const clock = new NodeClock();
  const startedMs = clock.now();
  const isInteractive = process.stdout.isTTY && !work.json;
  let last = { atMs: startedMs, stats: simulation.stats() };
  const showStatus = (): void => {
    const now = { atMs: clock.now(), stats: simulation.stats() };
    const perSecond = (1000 * (now.stats.reports - last.stats.reports)) / (now.atMs - last.atMs);
    const line = statsToStatus(now.stats, perSecond, countErrors(now.stats) > countErrors(last.stats));
    last = now;
    if (isInteractive) void terminal.show([line]);
    else terminal.note(line);
  };
  let onlineAtStop: number | undefined;
  const endStatus = every(clock, isInteractive ? 1000 : 5000, showStatus);
  const stop = (): void => {
    endStatus();
    onlineAtStop ??= simulation.stats().online;
    void simulation.stop();
  };
  const cleanups = [endStatus, clock.setTimer(after(startedMs, forMs), stop), onAbort(terminal.signal, stop)];
  try {
    await simulation.ended();
  } finally {
    for (const cleanup of cleanups) cleanup();
    const summary = { ...simulation.stats(), online: onlineAtStop ?? 0, tookMs: Math.round(clock.now() - startedMs) };
    work.print(summary, summaryToLines(summary));
  }
  const { connects, lastProblem = 'the time was too short' } = simulation.stats();
  if (connects === 0) throw new ClusterError('unavailable', `no device came online: ${lastProblem}`);
}

function countErrors({ problems, dropped, updatesFailed }: SimulationStats): number {
  return problems + dropped + updatesFailed;
}

function statsToStatus(stats: SimulationStats, perSecond: number, hasNewProblem: boolean): string {
  const { online, devices, updating, updated, updatesFailed, lastProblem } = stats;
  const parts = [
    `${online}/${devices} online`,
    `${perSecond.toFixed(perSecond < 10 ? 1 : 0)} reports/s`,
    `${stats.commands} commands`,
    `${stats.writes} writes`,
    ...(stats.updatingMax === 0 ? [] : [`${updating} updating, ${updated} updated, ${updatesFailed} failed`]),
  ];
  const showsProblem = lastProblem !== undefined && (hasNewProblem || online < devices);
  return escapeControls(parts.join(', ') + (showsProblem ? `; ${lastProblem}` : ''));
}

function summaryToLines(stats: SimulationStats & { readonly tookMs: number }): readonly string[] {
  const { lastProblem } = stats;
  return [
    `devices: ${stats.online} of ${stats.devices} online at the end, ${stats.provisioned} provisioned; the run took ${(stats.tookMs / 1000).toFixed(1)} s`,
    `connections: ${stats.connects} made, ${stats.problems} failed or lost`,
    `sent: ${stats.reports} reports, ${stats.events} events; ${stats.dropped} messages dropped`,
    `received: ${stats.commands} commands, ${stats.writes} writes; ${stats.refusals} refused`,
    `updates: ${stats.updated} installed, ${stats.updatesFailed} failed, at most ${stats.updatingMax} at a time; ${(stats.downloadedBytes / 1e6).toFixed(1)} MB downloaded`,
    ...(lastProblem === undefined ? [] : [`last problem: ${escapeControls(lastProblem)}`]),
  ];
}
