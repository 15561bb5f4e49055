import { findTenant, stripTenantPrefixes } from '../../../base/tenant-names.ts';
import type { DeviceCommandOutcome } from '../api.ts';
import { canBeQueued, failure } from '../directory/command-outcome.ts';
import { CommandSender } from '../directory/command-sender.ts';
import type { DeviceRecord } from '../directory/device-record.ts';
import { type DirectoryContext, reportRetry } from '../directory/directory-context.ts';
import type { DirectoryOwner } from '../directory/directory-owner.ts';
import type { Holders } from '../directory/holders.ts';
import { beginNote } from '../directory/note-command.ts';
import type { Claim } from '../machine/presence.ts';
import { beginWrite, endWrite, type Goal, type Review, type WriteResult } from './machine/device-sync.ts';
import { optionsOf, type Values } from './machine/desired-spec.ts';

/**
 * The sync state of a device and the write that it needs, together with its goal: the merged desired values that apply
 * to it.
 */
export type Reviewed = Review & { readonly goal: Goal | undefined };

const replyTimeoutMs = 10_000;
/**
 * Costs in the directory's CPU budget: updating a record and sending a command each count as the work on one typical
 * device.
 */
const recordCost = 1;
const commandCost = 1;

/**
 * Makes one attempt to send a device its desired values as a `write` command. `DesiredReconciler` decides when, and
 * calls this on the node that owns the device's directory record. The device itself may be connected to another node.
 * The record says to which, and has a `session` number only while the device is connected.
 *
 * The attempt and its result are stored in the record's `sync`, so that the backoff continues if another node takes the
 * record over.
 */
export class DesiredWriter {
  readonly #context: DirectoryContext;
  readonly #owner: DirectoryOwner;
  readonly #deviceNodes: Holders;
  readonly #sender: CommandSender;
  readonly #review: (name: string, record: DeviceRecord) => Reviewed;

  constructor(
    context: DirectoryContext,
    owner: DirectoryOwner,
    holders: Holders,
    review: (name: string, record: DeviceRecord) => Reviewed,
  ) {
    this.#context = context;
    this.#owner = owner;
    this.#deviceNodes = holders;
    this.#sender = new CommandSender(context, holders);
    this.#review = review;
  }

  /** Sends nothing unless a write is due. Rejects if the record cannot be read or written. */
  async attempt(name: string): Promise<void> {
    const { clock, random, throttle, count } = this.#context;
    const { records } = this.#owner;
    await throttle.awaitTurn(recordCost + commandCost + records.weigh(name));
    await this.#fetchBufferedReports(name);
    const before = records.read(name);
    const { sync, write, goal } = this.#review(name, before);
    const { claim: connection } = before;
    if (
      sync === undefined ||
      write === undefined ||
      write.dueMs > clock.wallMs() ||
      connection?.session === undefined
    ) {
      return;
    }
    const syncAtStart = beginWrite(sync, connection.session, clock.wallMs(), random);
    // Store the attempt before sending. If another node has taken the record over meanwhile, this write fails, so this
    // node never sends outdated values.
    await records.write([{ name, before, after: { ...before, sync: syncAtStart } }]);
    count('wanted-written');
    const outcome = await this.#sendAll(name, connection, write.values);
    await throttle.awaitTurn(recordCost + records.weigh(name));
    const currentRecord = records.read(name);
    const writeResult = toWriteResult(
      name,
      outcome,
      Object.keys(write.values).some((property) => optionsOf(goal ?? {}, property)?.confirm === 'delivery'),
    );
    if (writeResult.kind === 'refused') count('wanted-refused');
    const syncAtEnd =
      currentRecord.sync && endWrite(currentRecord.sync, syncAtStart, writeResult, { nowMs: clock.wallMs(), random });
    if (syncAtEnd !== currentRecord.sync) {
      await records.write([{ name, before: currentRecord, after: { ...currentRecord, sync: syncAtEnd } }]);
    }
  }

  /**
   * Before a retry, fetches the reported values that the device's node has not forwarded to the record yet. That node
   * can buffer them for longer than the backoff, so without this step a device that has already reported the desired
   * values would get them again.
   */
  async #fetchBufferedReports(name: string): Promise<void> {
    const { records } = this.#owner;
    const record = records.read(name);
    const { claim: connection } = record;
    if ((record.sync?.tries ?? 0) === 0 || connection?.session === undefined) return;
    const unsent = await this.#deviceNodes
      .activity(connection.node, name)
      .catch((error: unknown) => reportRetry(this.#context, error));
    if (unsent === undefined || unsent.values.length === 0) return;
    await this.#context.throttle.awaitTurn(recordCost + records.weigh(name));
    // Apply the values only if the connection is unchanged. Otherwise the name may belong to another device by now.
    const update = { name, claim: undefined, activity: { values: unsent.values, log: [] } };
    if (records.read(name).claim?.session === connection.session) await this.#owner.applyUpdates([update]);
  }

  /**
   * Sends all values in one write, and one by one if that is invalid. Some protocols write only one property at a time,
   * and one invalid value must not block the others.
   */
  async #sendAll(name: string, connection: Claim, values: Values): Promise<DeviceCommandOutcome> {
    if ((await this.#context.hold.isUpdating?.(name)) === true) return failure('overloaded', 'it updates its firmware');
    const combinedOutcome = await this.#send(name, connection, values);
    if (!isInvalid(combinedOutcome) || Object.keys(values).length === 1) return combinedOutcome;
    let result: DeviceCommandOutcome | undefined;
    for (const [property, value] of Object.entries(values)) {
      await this.#context.throttle.awaitTurn(commandCost);
      const outcome = await this.#send(name, connection, { [property]: value });
      if (outcome.status === 'failed' && !isInvalid(outcome)) return outcome;
      if (result?.status !== 'failed') result = outcome;
    }
    return result ?? combinedOutcome;
  }

  async #send(name: string, connection: Claim, values: Values): Promise<DeviceCommandOutcome> {
    // Pass a deep copy, because a protocol may modify its input, and many devices share these values.
    const input: unknown = JSON.parse(JSON.stringify(values));
    const recordInHistory = beginNote(this.#context, name, {
      name: 'write',
      input: values,
      node: this.#context.self.name,
    });
    const outcome = await this.#sender.send(name, connection, {
      name: 'write',
      input,
      wait: 'replied',
      timeoutMs: replyTimeoutMs,
    });
    // Record the command in the device's history only if it may have been sent. `canBeQueued` is true for the failures
    // in which it certainly was not, such as `offline`.
    if (!canBeQueued(outcome) && !isInvalid(outcome)) recordInHistory?.(outcome);
    return outcome;
  }
}

function isInvalid(outcome: DeviceCommandOutcome): boolean {
  return outcome.status === 'failed' && outcome.reason === 'invalid';
}

function toWriteResult(name: string, outcome: DeviceCommandOutcome, countsAsDelivery: boolean): WriteResult {
  // `taken` means that the device has accepted the write.
  if (outcome.status !== 'failed') return { kind: 'taken', countsAsDelivery };
  if (outcome.reason !== 'refused' && outcome.reason !== 'invalid') {
    return { kind: canBeQueued(outcome) ? 'unsent' : 'unknown' };
  }
  const tenant = findTenant(name);
  return {
    kind: 'refused',
    why: (tenant === undefined ? outcome.message : stripTenantPrefixes(tenant, outcome.message)).slice(0, 200),
  };
}
