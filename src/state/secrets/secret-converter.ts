import type { CancelTimer } from '../../base/clock.js';
import { errorText, withoutCode } from '../../base/errors.js';
import { bytesToText, textToBytes } from '../../base/text.js';
import { every } from '../../base/time/every.js';
import { clockTable } from '../../host/clock-watch.js';
import { concernsOf } from '../../host/concerns.js';
import type { DataKeys } from '../../host/data-keys.js';
import type { FeatureHost } from '../../host/feature.js';
import { joinTable } from '../../host/join-marks.js';
import { coreTag } from '../../host/node-version.js';
import { type KeyAgreement, type OtherMembers, secretsTable } from './key-agreement.js';
import { secretMetrics } from './secret-metrics.js';

/** What the conversion works with. `key` is the id of this node's data key. */
export interface ConverterParts {
  readonly keys: DataKeys;
  readonly agreement: KeyAgreement;
  readonly key: string;
}

/** Why the work is not complete, and what the operator can do. */
type Obstacle = readonly [message: string, remedy: string];

const roundMs = 2000;
/** All members must have had the same key for this time. A node that has just started may not have met the others yet. */
const settleMs = 30_000;
const wait = 'wait, and keep the earlier data keys until this is gone on all nodes';
const notErased: Obstacle = ['their old values have not been erased from the disk yet', wait];
const mendLinks = 'these nodes have no link to this one: mend their certificates or the network, or stop them';

/** Encrypts what is plain or has an earlier key, and then erases the old values from the logs of this node. */
export class SecretConverter {
  readonly #host: FeatureHost;
  readonly #parts: ConverterParts;
  readonly #cancel: CancelTimer;
  /** For each member, the conversion after which this node has erased. */
  readonly #erasedAfter = new Map<string, string>();
  /** The key under which the logs were erased last. */
  #erased: string | undefined;
  #agreedAt: number | undefined;
  #conversions = 0;
  /** All had converted in the last round too, so the copies on this node have had time to follow. */
  #wasConverted = false;
  #isRunning = false;
  /** The node has one key, and nothing has shown a secret without it since it had stored nothing or its work was complete. So waiting is no risk. */
  #isClean: boolean;
  /** The last round had an obstacle that waiting does not remove. In a single round, that can be a member that is just starting. */
  #hadFault = false;
  #clearConcern: (() => void) | undefined;

  constructor(host: FeatureHost, parts: ConverterParts) {
    this.#host = host;
    this.#parts = parts;
    const erased = host.storage?.state.table(secretsTable).get('erased');
    this.#erased = erased && bytesToText(erased);
    // A node of `scalebus/core` has no feature that could hold a secret.
    const isCore = host.environment.hostTags?.[coreTag.name] === coreTag.value;
    const isEmpty =
      isCore || [...(host.storage?.state.tables() ?? [])].every((name) => name === clockTable || name === joinTable);
    this.#isClean = (isEmpty || this.#erased === parts.key) && parts.keys.ids.length === 1;
    if (this.#erased !== undefined) parts.agreement.onCompleted(this.#erased);
    parts.keys.isNew = this.#erased !== parts.key;
    this.#cancel = every(host.parts.clock, roundMs, () => void this.#run());
    this.#report(['this node has not looked at its secrets yet', wait]);
    parts.keys.oldValues.add(() => this.#onOldValue());
  }

  stop(): void {
    this.#cancel();
  }

  /** With an external registry, all nodes can be new. Then no other node says that it has plain text. */
  #onOldValue(): void {
    if (!this.#isClean) return;
    this.#isClean = false;
    this.#report([`they are being encrypted with the data key ${this.#parts.key}`, wait]);
  }

  async #run(): Promise<void> {
    // A start that has failed runs no step of a stop.
    if (this.#host.state === 'stopped') this.stop();
    if (this.#isRunning || this.#host.state !== 'running') return;
    this.#isRunning = true;
    try {
      this.#report(await this.#advance());
    } catch (error) {
      this.#report([`their encryption failed: ${withoutCode(errorText(error))}`, 'mend the cause; it is retried']);
    }
    this.#isRunning = false;
  }

  async #advance(): Promise<Obstacle | undefined> {
    const { agreement, key } = this.#parts;
    const wasConverted = this.#wasConverted;
    this.#wasConverted = false;
    agreement.store();
    const others = agreement.findOthers();
    if (others.different.length > 0 && this.#hadFault) this.#isClean = false;
    const disagreement = findDisagreement(key, others);
    if (disagreement !== undefined) {
      this.#agreedAt = undefined;
      agreement.setConverted(undefined);
      return disagreement;
    }
    const now = this.#host.parts.clock.now();
    this.#agreedAt ??= now;
    const isSettled = now - this.#agreedAt >= settleMs;
    if (!(await this.#convert(isSettled))) return [this.#describeWork(), wait];
    const marks = agreement.readConverted();
    const late = [...marks].flatMap(([name, mark]) => (mark === undefined ? name : []));
    if (late.length > 0) return this.#explainLate(late);
    this.#wasConverted = true;
    const changes = [...marks].filter(([name, mark]) => mark !== '' && mark !== this.#erasedAfter.get(name));
    // Without a folder, the conversion of another node has left no old value here.
    if (changes.length > 0 && this.#host.storage !== undefined) this.#isClean = false;
    if (this.#erased === key && changes.length === 0) return undefined;
    if (!isSettled || !wasConverted) return notErased;
    await this.#erase();
    for (const [name, mark = ''] of changes) this.#erasedAfter.set(name, mark);
    return undefined;
  }

  /** After a complete conversion, a start or a move of devices only makes a node look at the secrets again. */
  #describeWork(): string {
    const { key } = this.#parts;
    if (this.#erased !== key) return `they are being encrypted with the data key ${key}`;
    return `they were all encrypted with the data key ${key} at the last check, and are being checked again`;
  }

  /** The mark of a member comes only over a link, so without one it does not help to wait. */
  #explainLate(late: readonly string[]): Obstacle {
    const { key } = this.#parts;
    const { links } = this.#host.clusterParts;
    const unlinked = late.filter((name) => name !== this.#host.name && links.findLink(name) === undefined);
    if (unlinked.length === 0) return [`${this.#describeWork()} by ${late.join(', ')}`, wait];
    return [`it is not known whether they are encrypted with the data key ${key} on ${unlinked.join(', ')}`, mendLinks];
  }

  /** Resolves with whether the share of this node is converted. */
  async #convert(mayWrite: boolean): Promise<boolean> {
    const { keys, agreement, key } = this.#parts;
    let isConverted = true;
    for (const holder of keys.holders) {
      if (await holder.isConverted(key)) continue;
      isConverted = false;
      agreement.setConverted(undefined);
      if (mayWrite && (await holder.convert(key))) this.#conversions += 1;
    }
    if (isConverted) agreement.setConverted(this.#conversions === 0 ? '' : `${this.#host.epoch} ${this.#conversions}`);
    return isConverted;
  }

  async #erase(): Promise<void> {
    const { keys, key } = this.#parts;
    const state = this.#host.storage?.state;
    // So a crash in between does not end the work.
    state?.table(secretsTable).put('erased', textToBytes(''));
    for (const erase of keys.erasers) await erase();
    await state?.rewrite?.();
    state?.table(secretsTable).put('erased', textToBytes(key));
    this.#erased = key;
    this.#parts.agreement.onCompleted(key);
    this.#host.parts.logger.info('all secrets are encrypted with the data key, and their old values are erased', {
      key,
    });
  }

  #report(obstacle: Obstacle | undefined): void {
    const { metrics } = this.#host.parts;
    secretMetrics.encrypted.in(metrics, { key: this.#parts.key }).set(obstacle === undefined ? 1 : 0);
    const isFault = obstacle !== undefined && obstacle[1] !== wait;
    const isQuiet = this.#isClean && !(isFault && this.#hadFault);
    this.#hadFault = isFault;
    if (obstacle === undefined) this.#isClean = this.#parts.keys.ids.length === 1;
    if (obstacle === undefined || isQuiet) return this.#clearConcern?.();
    const [message, usual] = obstacle;
    const remedy = usual === wait && this.#parts.keys.ids.length === 1 ? 'wait until this is gone on all nodes' : usual;
    const subject = `secrets of node ${this.#host.name}`;
    this.#clearConcern = concernsOf(this.#host).raise({ check: 'secrets', kind: 'at-risk', subject, message, remedy });
  }
}

function findDisagreement(key: string, { different, unknown }: OtherMembers): Obstacle | undefined {
  const start = `some are not encrypted with the data key ${key}`;
  if (different.length > 0) {
    const remedy = 'update these nodes and give them the same dataKey; a node that has gone counts for an hour';
    return [`${start}, which is not that of ${different.join(', ')}`, remedy];
  }
  if (unknown.length === 0) return undefined;
  return [`${start}, because the key of ${unknown.join(', ')} is not known`, mendLinks];
}
