import { type IncomingStream, type Link, type Links, streamErrorCodes, type StreamSink } from '../cluster/link/api.ts';
import { ignoringSink } from '../cluster/link/machine/ignoring-sink.ts';
import { findAddress } from '../base/address.ts';
import { emptyBytes } from '../base/bytes.ts';
import { after, type Clock } from '../base/clock.ts';
import { bytesToText, textToBytes } from '../base/text.ts';
import { Alarm } from '../base/time/alarm.ts';
import { clockChecks, majorityMs, readMachineMs } from '../base/time/cautious-time.ts';
import { ClockCheck, type ClockError, farJumpMs, timestampSkewMsMax, probationMs } from '../base/time/clock-check.ts';
import { nextOnGrid } from '../base/time/grid.ts';
import { clockMetrics } from './clock-metrics.ts';
import { type Concern, healthOf } from './node-health.ts';
import type { NodeEnvironment } from './environment.ts';
import type { FeatureHost } from './feature.ts';
/** State table in which a node stores the time for its next start. */
export const clockTable = 'clock';

/**
 * Maximum number of other machines to poll. With its own, a node then knows five clocks, which tolerates two wrong
 * ones.
 */
const machinesMax = 4;
/** Poll interval while the clock seems correct. */
const pollIntervalMs = 600_000;
/**
 * One value with three uses: the poll interval while the clock is suspect or a response is missing, the timeout of a
 * time request, and the smallest change of the clock's uncertainty that is worth writing to disk.
 */
const retryMs = 5000;
const remedy = 'check the time on all machines, and run NTP on them';

type WatchParts = Pick<NodeEnvironment, 'clock' | 'logger' | 'metrics' | 'isTimeFake'>;

/**
 * Detects that this machine's clock is wrong, which could make the node delete data too early. The decisions are made
 * by `ClockCheck`. This class supplies it with the stored time of the node's last run and with the times of other
 * machines, and reports a wrong clock as a warning, a metric and a log line.
 */
export class ClockWatch {
  readonly #host: FeatureHost;
  readonly #parts: WatchParts;
  readonly #backgroundClock: Clock;
  readonly #check: ClockCheck;
  /** Fires the next poll. `set` only ever moves it to an earlier time. */
  readonly #pollTimer: Alarm;
  #cluster: { readonly links: Links; readonly machine: string } | undefined;
  /**
   * What was last written to disk: the system time, and by how much it was ahead of the time that `ClockCheck` trusted
   * (its uncertainty).
   */
  #stored: { readonly wallMs: number; readonly uncertaintyMs: number } | undefined;
  /** Kind of the clock error at the last `#report`, so that only changes are logged. */
  #reportedKind: ClockError['kind'] | undefined;
  #isStopped = false;
  #isStoring = false;

  /**
   * The node's storage MUST be open, because the time of the last run is read from it. None of its record logs, such as
   * those of streams, may be open yet.
   */
  constructor(host: FeatureHost, parts: WatchParts) {
    const { clock, isTimeFake = () => false } = parts;
    this.#host = host;
    this.#parts = parts;
    this.#backgroundClock = clock.background ?? clock;
    const machine = { now: () => clock.now(), wallMs: () => readMachineMs(clock) };
    this.#pollTimer = new Alarm(this.#backgroundClock, () => this.#poll());
    this.#check = new ClockCheck(machine, isTimeFake, () => this.#pollTimer.set(clock.now()));
    const stored = bytesToTimes(host.storage?.state.table(clockTable).get('times'));
    // Restore the state of the last run, which `#persist` stored as four numbers. After the system clock jumps,
    // `ClockCheck` keeps trusting the old time until the new one has been stable for a probation period. The numbers
    // are the system time, the trusted time, the time that was on probation, and how much of the probation had passed.
    // If the last one is missing, nothing valid was stored.
    const [wallMs = 0, believedMs = 0, nextMs = 0, servedMs] = stored;
    if (servedMs !== undefined) this.#check.restore({ wallMs, believedMs, nextMs, servedMs });
    clockChecks.set(clock, this.#check);
  }

  /** @param address - The address of this node. */
  start(links: Links, address: string): void {
    this.#cluster = { links, machine: addressToMachine(address) };
    links.serve('clock', (incoming) => this.#respond(incoming));
    links.listen(({ kind, link }) => {
      if (kind === 'up' && link.peer.role === 'peer' && this.#chooseLinks().includes(link)) this.#requestTime(link);
    });
    healthOf(this.#host).addCheck(() => this.#findWarnings(), 'clock');
    this.#poll();
  }

  /** Begins to store the time. A node whose start is refused before that leaves its directory as it was. */
  startStoring(): void {
    this.#isStoring = true;
    this.#persist(false);
  }

  /** The storage of the node MUST still be open. */
  stop(): void {
    if (!this.#isStopped) this.#persist(true);
    this.#isStopped = true;
    this.#pollTimer.stop();
  }

  #poll(): void {
    for (const link of this.#chooseLinks()) this.#requestTime(link);
    this.#persist(false);
    this.#report();
    this.#pollTimer.set(nextOnGrid(this.#backgroundClock, pollIntervalMs));
  }

  /**
   * Chooses the links to poll, one per machine. Nodes on the same machine share a clock, so they cannot confirm each
   * other.
   */
  #chooseLinks(): readonly Link[] {
    const chosen = new Map<string, Link>();
    const links = this.#cluster?.links.links() ?? [];
    for (const link of links.toSorted((left, right) => (left.peer.name < right.peer.name ? -1 : 1))) {
      const machine = addressToMachine(link.peer.address);
      const isNewMachine = link.peer.role === 'peer' && machine !== this.#cluster?.machine && !chosen.has(machine);
      if (isNewMachine && chosen.size < machinesMax) chosen.set(machine, link);
    }
    return [...chosen.values()];
  }

  #requestTime({ peer: { name, address } }: Link): void {
    const clock = this.#backgroundClock;
    const requestedAt = clock.now();
    this.#cluster?.links.exchange(
      { name, address, kind: 'clock', data: emptyBytes, timeoutMs: retryMs },
      (response) => {
        if (this.#isStopped) return;
        const [wallMs] = bytesToTimes(response);
        // After a pause of this process, a stale response can arrive before its timeout fires.
        if (wallMs === undefined || clock.now() - requestedAt > retryMs) {
          this.#pollTimer.set(after(clock.now(), retryMs));
          return;
        }
        this.#check.recordVote(addressToMachine(address), wallMs);
        this.#report();
      },
    );
  }

  #respond({ stream, interaction }: IncomingStream): StreamSink {
    const { clock } = this.#parts;
    if (interaction === 'response') stream.nextAndComplete(emptyBytes, timesToBytes([readMachineMs(clock)]));
    else stream.fail(streamErrorCodes.rejected, emptyBytes);
    return ignoringSink;
  }

  /**
   * Stores the time for the next start: hourly, every ten minutes while the clock is uncertain, whenever the
   * uncertainty changes, and at shutdown (`isShutdown`).
   */
  #persist(isShutdown: boolean): void {
    if (!this.#isStoring || this.#parts.isTimeFake?.() === true) return;
    const { wallMs, believedMs, nextMs, servedMs } = this.#check.savedState;
    const uncertaintyMs = wallMs - believedMs;
    const stored = this.#stored ?? { wallMs: -Infinity, uncertaintyMs };
    // `probationMs` is one hour.
    const isRecent = Math.abs(wallMs - stored.wallMs) < (uncertaintyMs === 0 ? probationMs : pollIntervalMs);
    if (isRecent && Math.abs(uncertaintyMs - stored.uncertaintyMs) < retryMs && !isShutdown) return;
    try {
      this.#host.storage?.state.table(clockTable).put('times', timesToBytes([wallMs, believedMs, nextMs, servedMs]));
      this.#stored = { wallMs, uncertaintyMs };
    } catch (error) {
      // The storage reports its own errors. An older stored time only makes the next start more cautious.
      this.#parts.logger.debug('the time was not stored', { error });
    }
  }

  /**
   * Returns why the clock is not trusted, but only if an operator has to act. A clock that is behind is always
   * reported. A clock that is ahead is not reported if there is a harmless explanation.
   */
  #findClockError(): ClockError | undefined {
    const { fault: clockError } = this.#check;
    if (clockError === undefined || clockError.aheadMs < 0) return clockError;
    // The time advanced while the node was off, by up to 90 days. The machine was probably just switched off.
    if (clockError.kind === 'downtime' && clockError.aheadMs <= farJumpMs) return undefined;
    // The time jumped by up to a day while the node ran, and there is no other machine to compare with. The machine was
    // probably suspended.
    return clockError.kind === 'jumped' && clockError.aheadMs <= timestampSkewMsMax && this.#chooseLinks().length === 0
      ? undefined
      : clockError;
  }

  #findWarnings(): readonly Concern[] {
    const clockError = this.#findClockError();
    if (clockError === undefined) return [];
    const message = `${describeClockError(clockError)}. ${describeEffects(clockError, this.#parts.clock)}`;
    return [{ kind: 'at-risk', subject: `clock of node ${this.#host.name}`, message, remedy }];
  }

  #report(): void {
    const { logger, metrics } = this.#parts;
    const clockError = this.#findClockError();
    if (clockError !== undefined) this.#pollTimer.set(after(this.#backgroundClock.now(), retryMs));
    const isNew = clockError?.kind !== this.#reportedKind;
    this.#reportedKind = clockError?.kind;
    clockMetrics.error.in(metrics).set(Math.round((clockError?.aheadMs ?? 0) / 1000));
    if (clockError === undefined || !isNew) return;
    // A resume from suspend is indistinguishable from a jump, so a jump is only logged as info.
    logger[clockError.kind === 'jumped' ? 'info' : 'warn'](`this clock may be wrong: ${remedy}`, { ...clockError });
  }
}

function describeClockError({ kind, aheadMs }: ClockError): string {
  const minutes = Math.round(Math.abs(aheadMs) / 60_000);
  const amount = minutes < 2880 ? `${minutes} min` : `${Math.round(minutes / 1440)} days`;
  const distance = `it is ${amount} ${aheadMs > 0 ? 'ahead of' : 'behind'}`;
  if (kind === 'disputed') return `${distance} half of the machines, and no majority decides which time is right`;
  return `${distance} ${kind === 'outvoted' ? 'most machines' : 'the last time that the node knew'}`;
}

/**
 * Describes the consequences of a wrong clock. Three times are involved:
 * - `readMachineMs` is the raw system time.
 * - `wallMs` is the time that the node uses for timestamps. It equals the system time, unless that is wrong by more
 *   than a day (`timestampSkewMsMax`) and the node has replaced it.
 * - `majorityMs` is the time on which most machines agree.
 */
function describeEffects({ kind, aheadMs }: ClockError, clock: Clock): string {
  const wallMs = clock.wallMs();
  if (readMachineMs(clock) - wallMs > timestampSkewMsMax) {
    const effect = 'The node stamps, plans and deletes by the earlier time';
    return kind === 'outvoted' ? effect : `${effect} for now. If this clock is right, restart the node`;
  }
  const deletions = 'Old data is deleted later, and the disk can fill';
  if (wallMs - readMachineMs(clock) > timestampSkewMsMax) {
    return `The node stamps and plans by the later time. ${deletions}`;
  }
  if (aheadMs < 0) return `${deletions}. What the node stamps with its own time can expire too soon`;
  const stamps =
    'What it stamps is dated ahead: such readings are missing from queries up to now, and such tokens, messages and planned work end or run late';
  return wallMs - majorityMs(clock) > 0
    ? `The node judges age and expiry by their time. ${stamps}`
    : `Tokens, messages and readings can seem expired on this node, but they are kept. ${stamps}. ${deletions}`;
}

function addressToMachine(address: string): string {
  return findAddress(address)?.host ?? address;
}

function timesToBytes(times: readonly number[]): Uint8Array {
  return textToBytes(times.map((timeMs) => Math.round(timeMs)).join(' '));
}

/** Parses the output of `timesToBytes`. Returns an empty list if the input is missing or invalid. */
function bytesToTimes(bytes: Uint8Array | undefined): readonly number[] {
  const times = bytes === undefined ? [] : bytesToText(bytes).split(' ').map(Number.parseFloat);
  return times.every(Number.isFinite) ? times : [];
}
