/**
 * Writes a history to its external database. All changes wait in the queue of a bridge, keyed by device, and this
 * connector delivers them in batches. A *link* is one period in which it is connected.
 *
 * Most of the code orders writes after *removals*. A removal deletes all rows of a device and can take long, and it
 * must not delete rows that came after it. So that it does not block the queue, a slow removal leaves the queue and
 * becomes *pending*, and the later changes of its device are *held* in a separate stream until it has finished.
 */
import { every } from '../../../base/time/every.ts';
import { cautiousMs } from '../../../base/time/cautious-time.ts';
import type { BridgeContext, BridgeEnd, BridgeLink, BridgeMessage } from '../../bridges/api/bridge.ts';
import { type EncodedMessage, BatchOutcome, requireOneHost } from '../../bridges/api/feature-bridge.ts';
import type { EventRows } from '../intake/history-intake.ts';
import { type Change, devicesOf, joinChanges, withoutRemovedRows } from './changes.ts';
import { HeldDevices, type HoldingParts } from './held-devices.ts';
import type { DatabaseConfig, HistoryDatabase, OpenDatabase } from './history-database.ts';
import { Removals } from './removals.ts';

/** The removal state of one link: the deletions that are running, and the devices whose changes are held. */
export interface LinkRemovals {
  readonly removals: Removals;
  readonly heldDevices: HeldDevices;
}

export interface DatabaseConnectorOptions extends Pick<DatabaseConfig, 'tables' | 'timeoutMs'>, HoldingParts {
  readonly findKeepMs: () => number;
  /** Converts a queue message. Throws if the message should become a dead letter. */
  readonly toChange: (message: BridgeMessage) => Change;
  /** Called after each attempt to delete expired rows, with the error, or with `undefined` on success. */
  readonly onExpiry: (error: unknown) => void;
  /** The removal state of all open links. Each link adds and removes its own. */
  readonly links: Set<LinkRemovals>;
}

/** Interval between deletions of expired rows. */
const expiryIntervalMs = 3_600_000;
/**
 * How long a batch waits for its new removals, and again for the stream of held changes. Each wait is also capped at a
 * quarter of the batch's deadline.
 */
const removalWaitMs = 1000;
const heldReason = 'the earlier messages of a removed device are not written yet';

/**
 * Creates the connector that writes the messages of a history's bridge to the database. It runs only on the leader of
 * the queue, which makes it the one place that also deletes expired rows.
 */
export function createDatabaseConnector(open: OpenDatabase, findOptions: () => DatabaseConnectorOptions): BridgeEnd {
  return {
    configure(plan) {
      requireOneHost(plan);
      if (!plan.urls.every((url) => /:\/\/[^/?]+\/[^?]/.test(url))) {
        throw plan.settings.fault(
          'server',
          'add the name of the database, as in postgresql://db/plant or http://db:8123/plant',
        );
      }
      return {
        async connect(server, context) {
          const { clock, cancel, logger } = context;
          const options = findOptions();
          const database = open({ ...options, clock, openServer: () => Promise.resolve(server) });
          cancel.listen(() => {
            database
              .close()
              .catch((error: unknown) => logger.debug('a connection to a database did not close', { error }));
          });
          await database.prepare();
          startExpiry(database, options, context);
          return createLink(database, options, context);
        },
      };
    },
  };
}

function createLink(database: HistoryDatabase, options: DatabaseConnectorOptions, context: BridgeContext): BridgeLink {
  const removals = new Removals(database, context, options.describe);
  const heldDevices = new HeldDevices(options, database, removals, context);
  const link = { removals, heldDevices };
  options.links.add(link);
  context.cancel.listen(() => void options.links.delete(link));
  const waitMs = Math.min(removalWaitMs, context.sendTimeoutMs / 4);
  return {
    async send(batch) {
      const outcome = new BatchOutcome(batch, context);
      const items = outcome.encode(options.toChange);
      const { free: toWrite, aside: toHold } = splitChanges(
        items,
        await beginRemovals(items, link, waitMs),
        link,
        outcome,
      );
      const changes = toHold.map(({ message, data }) => ({ device: message.key, change: data }));
      const reason = changes.length === 0 ? undefined : await heldDevices.hold(changes, waitMs);
      if (reason !== undefined) outcome.fail(toHold, { kind: 'wait', reason });
      await outcome.send(toWrite, (subset) => database.write(joinChanges(subset.map(({ data }) => data))));
      return outcome.failures();
    },
    close: () => database.close(),
  };
}

/**
 * Starts the removals in a batch. Resolves with the devices whose removal must wait in the queue. Every other removal
 * has finished or has become pending.
 */
async function beginRemovals(
  items: readonly EncodedMessage<Change>[],
  { removals, heldDevices }: LinkRemovals,
  waitMs: number,
): Promise<ReadonlySet<string>> {
  const removed = new Set(items.flatMap(({ data }) => ('removed' in data ? [data.removed] : [])));
  // A removal that waits in the queue blocks the later messages of its device. So if such a message arrives, and the
  // removal is neither in this batch nor pending, an operator has skipped the removal. Stop deleting, or the new rows
  // would be deleted too. `abandon` does nothing for a device without a removal.
  for (const { message } of items) {
    if (!removed.has(message.key) && !heldDevices.has(message.key)) removals.abandon(message.key);
  }
  const waiting = new Set<string>();
  const started: string[] = [];
  for (const device of removed) {
    if (!heldDevices.has(device)) started.push(device);
    // The device already has a pending removal. `renew` restarts it, or returns false if that is not possible now.
    else if (!heldDevices.renew(device)) waiting.add(device);
  }
  if (started.length > 0) await removals.request(started, waitMs);
  for (const device of started) {
    // `forgetIfDone` forgets the removal if it has completed. If it has not, try to make it pending. `add` can refuse
    // that, for example at its limit, and the removal then waits in the queue.
    removals.forgetIfDone(device);
    if (removals.findBlockReason(device) === undefined) continue;
    heldDevices.add(device);
    if (!heldDevices.has(device)) waiting.add(device);
  }
  return waiting;
}

/**
 * Splits a batch so that an unfinished removal never deletes a row that came after it. Each change ends up in one of
 * three places:
 * - The result's `free` list, if it can be written now.
 * - The result's `aside` list, if it must be held until the pending removal of its device has finished.
 * - The queue, if it can be neither written nor held. It is then reported to `outcome` as waiting.
 */
function splitChanges(
  items: readonly EncodedMessage<Change>[],
  waitingRemovals: ReadonlySet<string>,
  { removals, heldDevices: held }: LinkRemovals,
  outcome: BatchOutcome,
): Record<'free' | 'aside', EncodedMessage<EventRows>[]> {
  const changes = withoutRemovedRows(items.map(({ data }) => data));
  const groups: Record<'free' | 'aside', EncodedMessage<EventRows>[]> = { free: [], aside: [] };
  const waitReasonByKey = new Map<string, string>();
  for (const [at, item] of items.entries()) {
    const data = changes[at] ?? item.data;
    const { key } = item.message;
    const devices = devicesOf(data);
    let reason = waitReasonByKey.get(key);
    for (const device of devices) {
      // A removal proceeds unless `beginRemovals` has left it in the queue. Rows proceed if they can be held, which
      // requires that the message's key is their device. Other rows wait if their device has an unfinished removal.
      // Once a message waits, all later ones with its key wait too, which preserves their order.
      const mayProceed = 'removed' in data ? !waitingRemovals.has(device) : device === key && held.canHold(device);
      if (!mayProceed) reason ??= held.has(device) ? heldReason : removals.findBlockReason(device);
    }
    if (reason !== undefined) {
      waitReasonByKey.set(key, reason);
      outcome.fail([item], { kind: 'wait', reason });
    } else if (!('removed' in data)) {
      groups[held.has(key) && devices.includes(key) ? 'aside' : 'free'].push({ ...item, data });
    }
  }
  return groups;
}

function startExpiry(
  database: HistoryDatabase,
  { findKeepMs, onExpiry }: DatabaseConnectorOptions,
  { clock, cancel }: BridgeContext,
): void {
  let isRunning = false;
  const expire = async (): Promise<void> => {
    if (isRunning) return;
    isRunning = true;
    try {
      // `cautiousMs` is a wall-clock time that is safe for deletion, even if this node's clock is ahead.
      await database.expire(Math.max(0, Math.floor(cautiousMs(clock) - findKeepMs())));
      onExpiry(undefined);
    } catch (error) {
      if (!cancel.cancelled) onExpiry(error);
    }
    isRunning = false;
  };
  cancel.listen(every(clock, expiryIntervalMs, () => void expire()));
  void expire();
}
