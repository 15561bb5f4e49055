import { ClusterError, errorText, withoutCode } from '../../base/errors.ts';
import { hashText } from '../../base/hash.ts';
import { LimitedLog } from '../../base/limited-log.ts';
import type { Unlisten } from '../../base/listeners.ts';
import { Alarm } from '../../base/time/alarm.ts';
import { sleep } from '../../base/time/waiting.ts';
import { toOrigin } from './machine/marks.ts';
import { bytesToProgress, fitProgress, initialProgress, type Progress } from './machine/progress.ts';
import { type BridgeDeps, type RunningBridgeDeps, type QueueLeader, queueName } from './bridge-parts.ts';
import { createNodeCounters, type NodeReport } from './bridge-reports.ts';
import type { BridgeFile } from './file/read-bridge.ts';
import { Intake } from './intake.ts';
import { PartRunner } from './part-runner.ts';

/**
 * All nodes that run a bridge notice a missing queue at the same time. So that they do not all create it, each waits
 * for its turn. This is the length of one turn.
 */
const turnMs = 400;
const turnsMax = 5;

/**
 * One bridge on one node. A bridge has one or more parts, each with a queue, which is a stream, and a connection to the
 * external server. The intake appends events to the queues on every node that has the bridge. A runner sends the queue
 * of one part, and exists only on the leader of that queue.
 *
 * Whenever the bridge file or a queue changes, this class reconciles: it creates missing queues, and starts and stops
 * runners to match the leaders.
 */
export class RunningBridge {
  readonly intake: Intake;
  readonly runners: Map<number, PartRunner> = new Map();
  readonly #deps: RunningBridgeDeps;
  readonly #alarm: Alarm;
  readonly #unlisten: Unlisten;
  /**
   * This node asks to lead the queue of each part, because only a leader that runs the bridge can send it. These
   * functions withdraw those requests.
   */
  readonly #withdrawPreferences: (() => void)[] = [];
  #file: BridgeFile;
  /** The latest reconciliation of the queues and runners. Reconciliations run one at a time. */
  #reconciling: Promise<unknown> = Promise.resolve();
  #clearWarning: (() => void) | undefined;
  #isStopped = false;

  constructor(file: BridgeFile, deps: BridgeDeps) {
    const { logger, clock, queues } = deps;
    this.#file = file;
    this.#deps = {
      ...deps,
      name: file.name,
      log: new LimitedLog(logger, clock),
      ...createNodeCounters(),
    };
    this.intake = new Intake(file, this.#deps);
    this.#alarm = new Alarm(clock, () => void this.#reconcile());
    this.#unlisten = queues.listen(() => this.#alarm.set(clock.now()));
  }

  get file(): BridgeFile {
    return this.#file;
  }

  /** Starts the first version of the file, or switches to a new one. */
  async applyFile(file: BridgeFile): Promise<void> {
    const { queues, name } = this.#deps;
    if (queues.dataNodes().length === 0 && !queues.has(queueName(name, 0))) {
      throw new ClusterError(
        'unavailable',
        `bridge ${name} needs a node with a data directory for its queue: give --data FOLDER, or the option data`,
      );
    }
    this.#file = file;
    await Promise.all([this.intake.applyFile(file), this.#reconcile()]);
  }

  report(): NodeReport {
    const { name, type, parts: count } = this.#file;
    const { intake, received } = this.#deps;
    return {
      name,
      type,
      count,
      intake: { ...intake },
      received: { ...received },
      parts: [...this.runners.values()].map((runner) => runner.info()),
    };
  }

  async stop(): Promise<void> {
    await this.intake.stop();
    this.#isStopped = true;
    this.#alarm.stop();
    this.#unlisten();
    this.#clearWarning?.();
    await Promise.all([...this.runners.values()].map((runner) => runner.stop()));
    this.runners.clear();
    for (const withdraw of this.#withdrawPreferences.splice(0)) withdraw();
    this.intake.rejectDeliveryWaiters();
  }

  #reconcile(): Promise<unknown> {
    this.#reconciling = this.#reconciling.then(() => this.#reconcileAll());
    return this.#reconciling;
  }

  async #reconcileAll(): Promise<void> {
    const { queues, clock, nodeHealth: concerns, log, name } = this.#deps;
    // Queues left over from a version with more parts are still drained.
    let partCount = Math.max(this.#file.parts - 1, ...this.runners.keys()) + 1;
    while (queues.has(queueName(name, partCount))) partCount += 1;
    while (!this.#isStopped && this.#withdrawPreferences.length < partCount) {
      this.#withdrawPreferences.push(this.#deps.preferAsLeader(queueName(name, this.#withdrawPreferences.length)));
    }
    const created = await Promise.allSettled(
      Array.from({ length: this.#file.parts }, (_, part) => this.#createQueue(part)),
    );
    const reconciled = await Promise.allSettled(
      Array.from({ length: partCount }, (_, part) => this.#reconcilePart(part)),
    );
    const failed = [...created, ...reconciled].find((result) => result.status === 'rejected');
    if (failed === undefined || this.#isStopped) {
      this.#clearWarning?.();
      return;
    }
    this.#clearWarning = concerns.raise({
      check: 'bridge',
      kind: 'stopped',
      subject: `bridge ${name}`,
      message: `it cannot use its queue: ${withoutCode(errorText(failed.reason))}`,
      remedy: 'check the disks and the nodes with a data directory; the bridge retries by itself',
    });
    log.warn('a bridge cannot use its queue, and retries', { bridge: name, error: failed.reason });
    this.#alarm.set(clock.now() + 2000);
  }

  /**
   * Creates the queue of a part if it is missing. Each part prefers a different node, which spreads the parts over the
   * cluster.
   */
  async #createQueue(part: number): Promise<void> {
    const { queues, clock, self, name } = this.#deps;
    const stream = queueName(name, part);
    const isNeeded = (): boolean => !this.#isStopped && !queues.has(stream);
    const nodes = queues.dataNodes();
    if (!nodes.includes(self)) return;
    const turns = Math.min(turnsMax, (nodes.indexOf(self) + hashText(name) + part) % nodes.length);
    for (let turn = 0; turn < turns && isNeeded(); turn += 1) await sleep(clock, turnMs);
    if (isNeeded()) await queues.define(stream, this.#file.queue);
  }

  /** Ensures that a part has a runner with the current file exactly if this node leads its queue. */
  async #reconcilePart(part: number): Promise<void> {
    const { queues, name } = this.#deps;
    const file = this.#file;
    const stream = queueName(name, part);
    const findLeader = (): QueueLeader | undefined => (this.#isStopped ? undefined : queues.findLeader(stream));
    const old = this.runners.get(part);
    if (old?.file === file && old.leader === findLeader()) return;
    await old?.stop();
    this.runners.delete(part);
    if (findLeader() !== undefined) await queues.define(stream, file.queue);
    const leader = findLeader();
    if (leader === undefined) return;
    const progress = await this.#loadProgress(leader);
    if (leader === findLeader()) this.runners.set(part, new PartRunner(file, this.#deps, { part, leader }, progress));
  }

  /** Loads how far the queue has been sent. Progress that belongs to an earlier stream of the same name is ignored. */
  async #loadProgress(leader: QueueLeader): Promise<Progress> {
    const { queues, name } = this.#deps;
    const bytes = leader.loadProgress();
    const stored = bytes === undefined ? undefined : bytesToProgress(bytes);
    if (stored?.queue === leader.log.id) return fitProgress(stored, leader.log.next);
    // `origin` marks the bridge's messages for loop detection. All parts must share it, so it derives from queue 0.
    const { id = leader.log.id } = await (await queues.open(queueName(name, 0))).info();
    return { ...initialProgress, queue: leader.log.id, origin: toOrigin(id) };
  }
}
