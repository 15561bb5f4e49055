import { crc32 } from 'node:zlib';
import { ClusterError } from '../../../../src/base/errors.ts';
import { type LogFields, silentLogger } from '../../../../src/base/logger.ts';
import type { Random } from '../../../../src/base/random.ts';
import { RecordCursor } from '../../../../src/io/storage/machine/record-cursor.ts';
import type { CleanedRecords, Durability, Log, LogOptions, LogReader } from '../../../../src/io/storage/log.ts';
import type { StateStore } from '../../../../src/io/storage/state-store.ts';
import { noMetrics } from '../../../../src/io/metrics/no-metrics.ts';
import { type DataDirectory, openDataDirectory } from '../../../../src/io/storage/data-directory.ts';
import { type SimOutcome, toOutcome } from '../../sim-scenario.ts';
import { Simulator } from '../../../../src/testing/simulator.ts';
import { SimHost } from '../../../../src/testing/simulator-host.ts';
import { LogChecker, type LogScan, type SeenRecord } from './log-checker.ts';
import { StateChecker } from './state-checker.ts';
import { SimDisk } from '../../../../src/testing/sim-disk.ts';
import { SimFiles } from '../../../../src/testing/sim-files.ts';

/**
 * The kind of disk fault that a seed injects in addition to ordinary crashes. A `lying-disk` reports syncs that it has
 * not performed, and `damage` corrupts stored bytes.
 */
type FaultMode = 'crashes' | 'disk-errors' | 'full-disk' | 'lying-disk' | 'damage';

/** One log of a run, with its checker. */
interface RunLog {
  readonly name: string;
  readonly options: LogOptions;
  readonly checker: LogChecker;
  log: Log | undefined;
  isCleaning: boolean;
  /**
   * The sequence from which an opening has logged a lost tail since the last check. If that process was killed before
   * the check, the tail may be gone from the disk, and the next opening has nothing left to report.
   */
  loggedLossFrom: number;
}

/**
 * One run of the log scenario, which tests that the storage layer survives crashes: a series of processes write to the
 * same data directory, and most are killed in the middle of their work.
 *
 * Each process opens the directory, with one append-only log for each of `logKinds` and the key-value state store. It
 * appends records, removes some from the middle of a log (cleaning), and changes state under the seed's disk faults. It
 * then closes, is killed or loses power. Some processes are killed while still opening. Disk faults are turned off
 * during opening and closing.
 *
 * After each opening, the run reads everything back. A `LogChecker` for each log and a `StateChecker` verify that all
 * acknowledged data survived, as far as its durability promises.
 */
export class LogRun {
  readonly #simulator: Simulator;
  readonly #host: SimHost;
  readonly #disk: SimDisk;
  readonly #random: Random;
  readonly #faultMode: FaultMode;
  readonly #logs: readonly RunLog[];
  readonly #stateChecker = new StateChecker();
  /** Violations that the run itself found, in addition to those of the checkers. */
  readonly #violations: string[] = [];
  /**
   * Statistics for the outcome. `openingsEnded` counts processes killed while opening, `cuts` logs found with a
   * truncated tail, and `flips` flipped bits.
   */
  readonly #counts = {
    records: 0,
    removed: 0,
    changes: 0,
    kills: 0,
    powerFailures: 0,
    closes: 0,
    openingsEnded: 0,
    gaps: 0,
    cuts: 0,
    refused: 0,
    flips: 0,
  };
  /** Number of processes started so far. */
  #processNumber = 0;
  /** The time at which the last fully opened process ended, or infinity while it runs. */
  #endedMs = Number.POSITIVE_INFINITY;

  constructor(seed: number) {
    this.#simulator = new Simulator({ seed });
    this.#host = new SimHost('h', this.#simulator);
    this.#random = this.#simulator.random.fork('log');
    this.#disk = new SimDisk(this.#simulator, this.#simulator.random.fork('disk'));
    this.#faultMode = faultModes[seed % faultModes.length] ?? 'crashes';
    this.#logs = logKinds.map((options, index) => {
      const name = `log ${index}`;
      const isLying = this.#faultMode === 'lying-disk';
      // A power failure may lose records that were acknowledged as synced if the disk fakes syncs. It may also do so if
      // syncs fail and the log's durability is weaker than `synced`.
      const syncedRecordsSurvive = !isLying && (options.durability === 'synced' || this.#faultMode !== 'disk-errors');
      const rules = { isCorrupt: this.#faultMode === 'damage', isLying, syncedRecordsSurvive };
      return {
        name,
        options,
        checker: new LogChecker(`${name} ${options.durability ?? ''}`, rules),
        log: undefined,
        isCleaning: false,
        loggedLossFrom: Infinity,
      };
    });
  }

  async run(): Promise<SimOutcome> {
    const processCount = 3 + this.#random.below(4);
    for (let processNumber = 0; processNumber < processCount; processNumber += 1) await this.#runProcess();
    this.#setDiskFaults(false);
    await this.#awaitOrReport('the last opening', this.#open());
    const faults = [
      ...this.#violations,
      ...this.#stateChecker.faults,
      ...this.#logs.flatMap(({ checker }) => checker.faults),
    ];
    const { writeFaults, syncFaults, syncLies, full } = this.#disk.counts;
    const counts = { ...this.#counts, writeFaults, syncFaults, syncLies, full };
    return toOutcome(this.#simulator, faults, counts);
  }

  /** Runs one process, from opening the data directory until it ends. */
  async #runProcess(): Promise<void> {
    this.#setDiskFaults(false);
    // Kills one or two processes while they open, in a third of the cases.
    for (let failures = this.#random.below(6); failures > 3; failures -= 1) await this.#killWhileOpening();
    const directory = await this.#awaitOrReport('opening', this.#open());
    if (directory === undefined) return;
    this.#endedMs = Number.POSITIVE_INFINITY;
    this.#setDiskFaults(true);
    const steps = 3 + this.#random.below(12);
    for (let step = 0; step < steps; step += 1) {
      for (const runLog of this.#logs) this.#appendRandomRecords(runLog);
      this.#writeRandomChanges(directory.state);
      if (this.#random.below(4) === 0) void this.#clean(this.#logs[this.#random.below(this.#logs.length)]);
      await this.#simulator.runAsync(this.#random.below(30) / 10);
    }
    await this.#endProcess(directory);
  }

  /**
   * Kills a process while it is opening. Opening recovers the logs that the previous process did not close, and an
   * interruption of that recovery must not lose data.
   */
  async #killWhileOpening(): Promise<void> {
    const opened = this.#open();
    opened.catch((error: unknown) => this.#violations.push(`opening: ${String(error)}`));
    await this.#simulator.runAsync(this.#random.below(200) / 10);
    this.#counts.openingsEnded += 1;
    this.#kill(this.#random.below(2) === 0);
  }

  #kill(isPowerFailure: boolean): void {
    this.#endedMs = Math.min(this.#endedMs, this.#simulator.now());
    this.#host.kill();
    if (!isPowerFailure) {
      this.#counts.kills += 1;
      this.#disk.kill();
      return;
    }
    this.#counts.powerFailures += 1;
    this.#disk.failPower();
    for (const { checker, options } of this.#logs) checker.powerFailed(this.#safeBeforeMs(options));
    this.#stateChecker.powerFailed();
  }

  async #open(): Promise<DataDirectory> {
    this.#host.revive();
    const random = this.#simulator.random.fork(`life ${(this.#processNumber += 1)}`);
    const directory = await openDataDirectory({
      files: new SimFiles(this.#disk),
      clock: this.#host.clock,
      logger: { ...silentLogger, info: (_text, fields) => this.#noteLoggedLoss(fields) },
      metrics: noMetrics,
      secrets: { randomBytes: (length) => Uint8Array.from({ length }, () => random.below(256)) },
      checksum: crc32,
    });
    // After faked syncs or corruption, anything may be missing from the state store, so its contents are accepted as
    // they are.
    const canCheckState = this.#faultMode !== 'lying-disk' && this.#faultMode !== 'damage';
    if (canCheckState) this.#stateChecker.opened(directory.state);
    else this.#stateChecker.resetBaseline(directory.state);
    for (const runLog of this.#logs) {
      runLog.log = await directory.logs.open(runLog.name, runLog.options);
      runLog.isCleaning = false;
      // A hold stops retention from deleting records, here all from sequence 1 on.
      if (runLog.options.retention !== undefined) runLog.log.hold(1);
      const scan = await this.#scan(runLog.log);
      const lostFrom = Math.min(scan.lostFrom ?? Infinity, runLog.loggedLossFrom);
      runLog.checker.checkAfterOpening({ ...scan, lostFrom }, runLog.options.durability ?? 'synced');
      runLog.loggedLossFrom = Infinity;
    }
    return directory;
  }

  #noteLoggedLoss({ log, from }: LogFields = {}): void {
    const runLog = this.#logs.find(({ name }) => name === log);
    if (runLog !== undefined && typeof from === 'number') runLog.loggedLossFrom = Math.min(runLog.loggedLossFrom, from);
  }

  /** Reads a log from beginning to end. */
  async #scan(log: Log): Promise<LogScan> {
    const reader = log.read(1);
    const records: SeenRecord[] = [];
    const gaps: { first: number; next: number }[] = [];
    while (reader.position < log.end) await this.#read(reader, records, gaps);
    reader.close();
    this.#counts.gaps += gaps.length;
    if (log.loss !== undefined) this.#counts.cuts += 1;
    return { first: log.first, next: log.next, records, gaps, lostFrom: log.loss?.from };
  }

  async #read(reader: LogReader, records: SeenRecord[], gaps: { first: number; next: number }[]): Promise<void> {
    const cursor = new RecordCursor();
    for (const batch of await reader.next(1000 + this.#random.below(50_000))) {
      if (batch.kind === 'gap') {
        gaps.push(batch);
        continue;
      }
      cursor.open(batch);
      while (cursor.move()) {
        const number = readValue(cursor.value);
        const isValid = number !== undefined && cursor.topic === `/t/${number % 7}`;
        if (isValid) records.push({ sequence: cursor.sequence, generation: batch.life, number });
        else this.#violations.push(`a wrong record at ${cursor.sequence}`);
      }
    }
  }

  #appendRandomRecords(runLog: RunLog): void {
    const { log, checker, options } = runLog;
    if (log === undefined) return;
    const count = this.#random.below(4) === 0 ? this.#random.below(100) : this.#random.below(4);
    try {
      for (let index = 0; index < count; index += 1) {
        checker.appendToLog((number) =>
          log.append({ topic: `/t/${number % 7}`, value: makeValue(number, this.#random) }),
        );
        this.#counts.records += 1;
      }
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      this.#counts.refused += 1;
    }
    const durability = this.#random.below(4) === 0 ? 'synced' : (options.durability ?? 'synced');
    void this.#trackLogDurability(checker, log.stored(durability), durability);
  }

  /** Deletes the records of one topic from the middle of a log, concurrently with the other work. */
  async #clean(runLog: RunLog | undefined): Promise<void> {
    if (runLog?.log?.clean === undefined || runLog.isCleaning) return;
    const { log, checker } = runLog;
    runLog.isCleaning = true;
    const isNeeded = (topic: string, sequence: number): boolean => {
      if (topic === '/t/0') checker.markDeletable(sequence);
      return topic !== '/t/0';
    };
    const processNumber = this.#processNumber;
    try {
      for (let fromSequence: number | undefined = 1; fromSequence !== undefined;) {
        const cleaned: CleanedRecords | undefined = await log.clean?.(fromSequence, isNeeded);
        this.#counts.removed += cleaned?.removed ?? 0;
        fromSequence = cleaned?.next;
      }
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
    }
    // If a new process has started in the meantime, the flag belongs to that process.
    if (processNumber === this.#processNumber) runLog.isCleaning = false;
  }

  /** Writes a random batch of changes to a small set of keys. */
  #writeRandomChanges(state: StateStore): void {
    const checker = this.#stateChecker;
    const changes = Array.from({ length: 1 + this.#random.below(4) }, () => {
      const tableAndKey = { table: `t${this.#random.below(2)}`, key: `k${this.#random.below(10)}` };
      const value = Uint8Array.of(checker.count, checker.count >> 8);
      return this.#random.below(4) === 0 ? tableAndKey : { ...tableAndKey, value };
    });
    try {
      state.write(changes);
    } catch (error) {
      if (!(error instanceof ClusterError)) throw error;
      this.#counts.refused += 1;
      return;
    }
    checker.wrote(changes);
    this.#counts.changes += 1;
    void this.#trackStateDurability(state, this.#random.below(2) === 0 ? 'written' : 'synced');
  }

  async #trackStateDurability(state: StateStore, durability: 'written' | 'synced'): Promise<void> {
    const { count } = this.#stateChecker;
    try {
      await state.stored(durability);
      this.#stateChecker.stored(count, durability);
    } catch (error) {
      ignoreDiskError(error);
    }
  }

  /**
   * Reports to the checker whether the records appended so far were stored. In a killed process, `stored` never
   * settles.
   */
  async #trackLogDurability(checker: LogChecker, stored: Promise<void>, durability: Durability): Promise<void> {
    const before = checker.count;
    try {
      await stored;
      checker.markAcknowledged(before, durability, this.#simulator.now());
    } catch {
      checker.refused(before);
    }
  }

  /** Ends the process at random: by a clean close (1 in 5), a kill (1 in 5) or a power failure. */
  async #endProcess(directory: DataDirectory): Promise<void> {
    const ending = this.#random.below(5);
    if (ending === 0) {
      this.#counts.closes += 1;
      this.#setDiskFaults(false);
      await this.#awaitOrReport('closing', directory.close().catch(ignoreDiskError));
    } else {
      this.#kill(ending > 1);
    }
    if (this.#faultMode === 'damage') this.#flipBits();
  }

  /**
   * Returns a time such that all records acknowledged before it must survive a power failure, because a periodic sync
   * has covered them. It lies one sync interval, plus a margin for disk latency, before the process ended. Returns 0,
   * which promises nothing, for a log without periodic syncs and under disk faults.
   */
  #safeBeforeMs({ durability, syncIntervalMs = 1000 }: LogOptions): number {
    if (durability !== 'interval' || this.#faultMode !== 'crashes') return 0;
    return this.#endedMs - syncIntervalMs - 10 * this.#disk.faults.delayMaxMs;
  }

  #flipBits(): void {
    const paths = this.#disk.names.filePaths.filter((path) => path.startsWith('logs/'));
    const path = paths[this.#random.below(Math.max(1, paths.length))];
    if (path === undefined) return;
    const file = this.#disk.names.file(path);
    this.#counts.flips += 1;
    file.flipBit(this.#random.below(Math.max(1, file.size * 8)));
    if (this.#random.below(4) === 0) file.breakBlock(this.#random.below(file.size + 1));
  }

  #setDiskFaults(isOn: boolean): void {
    const { faults } = this.#disk;
    const is = (mode: FaultMode): boolean => isOn && this.#faultMode === mode;
    faults.delayMaxMs = this.#random.below(5) === 0 ? 20 : 1;
    faults.writeFailPercent = is('disk-errors') ? this.#random.below(10) : 0;
    faults.syncFailPercent = is('disk-errors') ? this.#random.below(20) : 0;
    faults.syncLiePercent = is('lying-disk') ? 50 : 0;
    faults.totalBytes = is('full-disk') ? this.#disk.names.usedBytes + this.#random.below(200_000) : 2 ** 40;
  }

  /**
   * Advances simulated time until the promise settles. A rejection or a timeout is recorded as a violation, and yields
   * `undefined`.
   */
  async #awaitOrReport<T>(what: string, promise: Promise<T>): Promise<T | undefined> {
    try {
      return await this.#simulator.settle(promise, 60_000);
    } catch (error) {
      this.#violations.push(`${what}: ${error instanceof Error ? (error.stack ?? error.message) : String(error)}`);
      return undefined;
    }
  }
}

/**
 * Rethrows all but disk errors, which are expected: closing a log whose last records could not be stored fails with
 * one.
 */
function ignoreDiskError(error: unknown): void {
  if (!(error instanceof ClusterError && error.code.startsWith('disk-'))) throw error;
}

const faultModes: readonly FaultMode[] = ['crashes', 'disk-errors', 'crashes', 'full-disk', 'lying-disk', 'damage'];

/** Small files, so that a short run creates several. */
const smallFiles = { fileBytes: 0x4000 };
/**
 * The options of the logs under test. Even the log with a retention limit must not delete any records, because `#open`
 * pins them all with `hold`. With `damage: 'cut'`, a log truncates itself at a corrupt record.
 */
const logKinds: readonly LogOptions[] = [
  { durability: 'synced', ...smallFiles },
  { durability: 'synced', retention: { bytes: 0x2_0000 }, damage: 'cut' },
  { durability: 'interval', syncIntervalMs: 20, ...smallFiles },
  { durability: 'written', ...smallFiles },
];

/** Creates a value that encodes its record number, and whose every byte can be verified. */
function makeValue(number: number, random: Random): Uint8Array {
  const length = 4 + (random.below(50) === 0 ? random.below(20_000) : random.below(100));
  const value = new Uint8Array(length);
  for (let index = 4; index < length; index += 1) value[index] = number + index;
  new DataView(value.buffer).setUint32(0, number);
  return value;
}

/** Returns the record number in a value from `makeValue`, or `undefined` if the value is corrupt. */
function readValue(value: Uint8Array): number | undefined {
  if (value.length < 4) return undefined;
  const number = new DataView(value.buffer, value.byteOffset).getUint32(0);
  for (let index = 4; index < value.length; index += 1) {
    if (value[index] !== ((number + index) & 0xff)) return undefined;
  }
  return number;
}
