import type { CancelTimer } from '../../base/clock.ts';
import { errorText, withoutCode } from '../../base/errors.ts';
import { bytesToText, textToBytes } from '../../base/text.ts';
import { every } from '../../base/time/every.ts';
import { clockTable } from '../clock-watch.ts';
import { identityTable } from '../directory-identity.ts';
import { healthOf } from '../node-health.ts';
import type { DataKeys } from '../data-keys.ts';
import type { FeatureHost } from '../feature.ts';
import { joinTable } from '../replication-factor.ts';
import { coreTag } from '../node-version.ts';
import { readInitialKey, storeInitialKey } from './initial-key.ts';
import { type KeyAgreement, type BlockingMembers, secretsTable } from './key-agreement.ts';
import { secretMetrics } from './secret-metrics.ts';

/** Dependencies of the converter. `currentKeyId` refers to this node's data key. */
export interface ConverterParts {
  readonly keys: DataKeys;
  readonly agreement: KeyAgreement;
  readonly currentKeyId: string;
}

/**
 * The reason why the conversion is incomplete, and the operator's remedy. The message follows the subject "secrets of
 * node X" in a health warning, so "they" in a message means those secrets.
 */
type Obstacle = readonly [message: string, remedy: string];

const roundMs = 2000;
/**
 * How long all members must have had the same key before anything is written. A node that has just started may not have
 * discovered the others yet.
 */
const agreementDelayMs = 30_000;
/** Precedes the name of a member in the key of the entry that stores its marker. */
const markerPrefix = 'marker ';
const waitRemedy = 'wait, and keep the earlier data keys until this is gone on all nodes';
const notErased: Obstacle = ['their old values have not been erased from the disk yet', waitRemedy];
const repairLinksRemedy = 'these nodes have no link to this one: mend their certificates or the network, or stop them';
const lostLinksRemedy =
  'these nodes have lost their link to this one: check their CPU time and the network, or stop them';

/**
 * Completes the introduction or rotation of the *data key*, which encrypts stored secrets. It *converts* (re-encrypts)
 * the secrets that are plain text or use an older key, and then erases their old values from this node's logs. A
 * `SecretHolder` is a feature that stores secrets, such as the resources.
 *
 * Every node with a data key runs a round every `roundMs`. A round stops at the first incomplete step, and reports that
 * as an `Obstacle`:
 *
 * 1. All members have had the same current key for `agreementDelayMs`.
 * 2. Each `SecretHolder` of this node has converted its secrets. The node then announces a marker through
 *    `KeyAgreement`. The marker changes with each conversion, and is empty if nothing had to be rewritten.
 * 3. All members have announced their markers, in two consecutive rounds.
 * 4. This node has erased the old values. It erases again whenever a member announces a new conversion.
 *
 * The order matters: a replica on this node can hold an old value until its owner has converted it.
 */
export class SecretConverter {
  readonly #host: FeatureHost;
  readonly #parts: ConverterParts;
  readonly #cancel: CancelTimer;
  /**
   * The conversion marker of each member at the time of this node's last erasure. They are also stored, because a
   * member announces its marker until it stops, and a restarted node would otherwise take that for a new conversion.
   */
  readonly #markersAtLastErasure = new Map<string, string>();
  /** The key that was current when the logs were last erased. */
  #erasedKey: string | undefined;
  /** Since when all members have had the same key, on the monotonic clock. `undefined` while they disagree. */
  #agreedAt: number | undefined;
  /** Number of conversions that have written something since this node started. */
  #conversions = 0;
  /**
   * True if all members had converted in the previous round, so the replicas on this node have had time to catch up.
   */
  #wereAllConverted = false;
  #isRoundRunning = false;
  /**
   * True if the node has a single key, and nothing suggests that any secret is not encrypted with it. That holds after
   * a start without data or after a completed conversion, also across restarts, until an old value is seen. While it is
   * true, a round that merely waits raises no warning.
   */
  #isKnownEncrypted: boolean;
  /**
   * True if the previous round had an obstacle that needs an operator. One such round alone may be caused by a member
   * that is just starting.
   */
  #lastRoundNeededOperator = false;
  #clearWarning: (() => void) | undefined;

  constructor(host: FeatureHost, parts: ConverterParts) {
    this.#host = host;
    this.#parts = parts;
    const erased = host.storage?.state.table(secretsTable).get('erased');
    this.#erasedKey = erased && bytesToText(erased);
    // A node of `scalebus/core` has no feature that could hold a secret.
    const isCore = host.environment.hostTags?.[coreTag.name] === coreTag.value;
    // These tables exist even on a new node, and hold no secrets.
    const initialTables = new Set([clockTable, joinTable, identityTable]);
    const isEmpty = isCore || [...(host.storage?.state.tables() ?? [])].every((name) => initialTables.has(name));
    const wasEncrypted = [this.#erasedKey, readInitialKey(host)].includes(parts.currentKeyId);
    this.#isKnownEncrypted = (isEmpty || wasEncrypted) && parts.keys.ids.length === 1;
    for (const [key, marker] of host.storage?.state.table(secretsTable).entries() ?? []) {
      if (!key.startsWith(markerPrefix)) continue;
      this.#markersAtLastErasure.set(key.slice(markerPrefix.length), bytesToText(marker));
    }
    if (this.#erasedKey !== undefined) parts.agreement.onCompleted(this.#erasedKey);
    parts.keys.isConversionPending = this.#erasedKey !== parts.currentKeyId;
    this.#cancel = every(host.parts.clock, roundMs, () => void this.#runRound());
    this.#report(['this node has not looked at its secrets yet', waitRemedy]);
    parts.keys.oldValueListeners.add(() => this.#onOldValue());
  }

  stop(): void {
    this.#cancel();
  }

  /**
   * Raises the warning when a holder finds a value that does not use the current key. A node that starts with an empty
   * disk assumes that all secrets are encrypted. That can be wrong even if all nodes are new, because a registry
   * outside the cluster may hold older secrets, and this call is then the only sign of them.
   */
  #onOldValue(): void {
    if (!this.#isKnownEncrypted) return;
    this.#isKnownEncrypted = false;
    this.#report([`they are being encrypted with the data key ${this.#parts.currentKeyId}`, waitRemedy]);
  }

  async #runRound(): Promise<void> {
    // A failed start does not run the stop hooks, so the timer must be cancelled here.
    if (this.#host.state === 'stopped') this.stop();
    if (this.#isRoundRunning || this.#host.state !== 'running') return;
    this.#isRoundRunning = true;
    try {
      this.#report(await this.#advance());
    } catch (error) {
      this.#report([`their encryption failed: ${withoutCode(errorText(error))}`, 'mend the cause; it is retried']);
    }
    this.#isRoundRunning = false;
  }

  /** Performs the steps of one round. Returns the first obstacle, or `undefined` if all are complete. */
  async #advance(): Promise<Obstacle | undefined> {
    const { agreement, currentKeyId: key } = this.#parts;
    const wereAllConverted = this.#wereAllConverted;
    this.#wereAllConverted = false;
    agreement.announceAndStoreUsedKey();
    const blockingMembers = agreement.findBlockingMembers();
    // A member that still has another key, or none, in a second round is not merely starting. It may have stored
    // secrets that are not encrypted with this node's key.
    if (blockingMembers.different.length > 0 && this.#lastRoundNeededOperator) this.#isKnownEncrypted = false;
    const disagreement = findDisagreement(key, blockingMembers);
    if (disagreement !== undefined) {
      this.#agreedAt = undefined;
      agreement.setConverted(undefined);
      return disagreement;
    }
    const now = this.#host.parts.clock.now();
    this.#agreedAt ??= now;
    const hasAgreedLongEnough = now - this.#agreedAt >= agreementDelayMs;
    if (!(await this.#convert(hasAgreedLongEnough))) return [this.#describeWork(), waitRemedy];
    const markers = agreement.readConverted();
    const unconvertedMembers = [...markers].flatMap(([name, marker]) => (marker === undefined ? name : []));
    if (unconvertedMembers.length > 0) return this.#explainUnconverted(unconvertedMembers);
    this.#wereAllConverted = true;
    const newConversions = [...markers].filter(
      ([name, marker]) => marker !== '' && marker !== this.#markersAtLastErasure.get(name),
    );
    // A new conversion means that old values existed, and this node's disk may still hold replicas of them. A node
    // without storage has none.
    if (newConversions.length > 0 && this.#host.storage !== undefined) this.#isKnownEncrypted = false;
    if (this.#erasedKey === key && newConversions.length === 0) return undefined;
    if (!hasAgreedLongEnough || !wereAllConverted) return notErased;
    await this.#erase(newConversions);
    return undefined;
  }

  /**
   * Describes the work in progress. If a conversion to this key has completed before, the holders only check their
   * secrets again, for example after a restart or when devices have moved between nodes.
   */
  #describeWork(): string {
    const { currentKeyId: key } = this.#parts;
    if (this.#erasedKey !== key) return `they are being encrypted with the data key ${key}`;
    return `they were all encrypted with the data key ${key} at the last check, and are being checked again`;
  }

  /**
   * Explains why some members have announced no marker. A marker arrives only over a link, so waiting does not help for
   * a member without one.
   */
  #explainUnconverted(unconvertedMembers: readonly string[]): Obstacle {
    const { currentKeyId: key } = this.#parts;
    const { links } = this.#host.clusterParts;
    const unlinked = unconvertedMembers.filter(
      (name) => name !== this.#host.name && links.findLink(name) === undefined,
    );
    if (unlinked.length === 0) return [`${this.#describeWork()} by ${unconvertedMembers.join(', ')}`, waitRemedy];
    return [
      `it is not known whether they are encrypted with the data key ${key} on ${unlinked.join(', ')}`,
      unlinked.every((name) => this.#parts.agreement.wasLinked(name)) ? lostLinksRemedy : repairLinksRemedy,
    ];
  }

  /**
   * Converts this node's share of the secrets if `mayWrite` is set. Resolves with true if the share was already fully
   * converted.
   */
  async #convert(mayWrite: boolean): Promise<boolean> {
    const { keys, agreement, currentKeyId: key } = this.#parts;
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

  async #erase(newConversions: readonly (readonly [name: string, marker: string | undefined])[]): Promise<void> {
    const { keys, currentKeyId: key } = this.#parts;
    const state = this.#host.storage?.state;
    // Clear the record of the last erasure first, so that this erasure is repeated if the node crashes during it.
    state?.table(secretsTable).put('erased', textToBytes(''));
    for (const erase of keys.erasers) await erase();
    await state?.rewrite?.();
    state?.table(secretsTable).put('erased', textToBytes(key));
    this.#erasedKey = key;
    for (const [name, marker = ''] of newConversions) {
      state?.table(secretsTable).put(markerPrefix + name, textToBytes(marker));
      this.#markersAtLastErasure.set(name, marker);
    }
    this.#parts.agreement.onCompleted(key);
    this.#host.parts.logger.info('all secrets are encrypted with the data key, and their old values are erased', {
      key,
    });
  }

  /** The record of an erasure replaces the initial key. */
  #updateInitialKey(): void {
    const { currentKeyId: key } = this.#parts;
    storeInitialKey(this.#host, this.#isKnownEncrypted && this.#erasedKey !== key ? key : undefined);
  }

  /**
   * Updates the metric and the initial key, and raises or clears the health warning. Any remedy other than `waitRemedy` needs an operator.
   */
  #report(obstacle: Obstacle | undefined): void {
    const { metrics } = this.#host.parts;
    secretMetrics.encrypted.in(metrics, { key: this.#parts.currentKeyId }).set(obstacle === undefined ? 1 : 0);
    const needsOperator = obstacle !== undefined && obstacle[1] !== waitRemedy;
    // While all secrets are known to be encrypted, warn only if two consecutive rounds have needed an operator.
    const isQuiet = this.#isKnownEncrypted && !(needsOperator && this.#lastRoundNeededOperator);
    this.#lastRoundNeededOperator = needsOperator;
    if (obstacle === undefined) this.#isKnownEncrypted = this.#parts.keys.ids.length === 1;
    this.#updateInitialKey();
    if (obstacle === undefined || isQuiet) {
      this.#clearWarning?.();
      return;
    }
    const [message, defaultRemedy] = obstacle;
    const remedy =
      defaultRemedy === waitRemedy && this.#parts.keys.ids.length === 1
        ? 'wait until this is gone on all nodes'
        : defaultRemedy;
    const subject = `secrets of node ${this.#host.name}`;
    this.#clearWarning = healthOf(this.#host).raise({ check: 'secrets', kind: 'at-risk', subject, message, remedy });
  }
}

function findDisagreement(key: string, { different, unknown }: BlockingMembers): Obstacle | undefined {
  const start = `some are not encrypted with the data key ${key}`;
  if (different.length > 0) {
    const remedy = 'update these nodes and give them the same dataKey; a node that has gone counts for an hour';
    return [`${start}, which is not that of ${different.join(', ')}`, remedy];
  }
  if (unknown.length === 0) return undefined;
  return [`${start}, because the key of ${unknown.join(', ')} is not known`, repairLinksRemedy];
}
