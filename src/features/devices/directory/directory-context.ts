import type { Clock } from '../../../base/clock.ts';
import type { NodeId } from '../../../base/ids.ts';
import type { Logger } from '../../../base/logger.ts';
import type { Random } from '../../../base/random.ts';
import type { TurnBudget } from '../../../base/time/turn-budget.ts';
import type { BusApi } from '../../../cluster/bus/api.ts';
import type { DataKeys } from '../../../host/data-keys.ts';
import type { HistoryNotes } from '../api/history-notes.ts';
import type { RolloutHooks } from '../api/message-hold.ts';
import type { Products } from '../api/node-products.ts';
import type { Uptime } from '../api/uptime.ts';

/** State and services that all parts of the device directory on one node share. */
export interface DirectoryContext {
  readonly bus: BusApi;
  readonly clock: Clock;
  readonly random: Random;
  readonly logger: Logger;
  readonly products: Pick<Products, 'find' | 'changes'>;
  /**
   * The CPU budget that spreads the directory's work over turns of the event loop. The work on one typical device costs
   * 1.
   */
  readonly throttle: TurnBudget;
  /** Tracks the cluster's own downtime, which does not count against the timeouts of devices. */
  readonly uptime: Uptime;
  /** Records commands in the device history. */
  readonly notes: HistoryNotes;
  /** Lets a firmware rollout delay the writes of desired values to a device. */
  readonly hold: Pick<RolloutHooks, 'isUpdating'>;
  /** The keys that encrypt stored secrets. */
  readonly dataKeys: DataKeys;
  /** This node. Its epoch, a number that identifies one run of a node, can change. */
  readonly self: NodeId;
  /** The epoch of each member, by name. */
  readonly members: ReadonlyMap<string, number>;
  readonly count: (event: DirectoryEvent) => void;
}

/** The events that the device directory counts. */
export type DirectoryEvent =
  | 'changed'
  | 'node-lost'
  | 'repaired'
  | 'retried'
  | 'dropped'
  | 'refused'
  | 'registered'
  | 'kept'
  | 'forgotten'
  | 'wanted-written'
  | 'wanted-refused';

/** Publishes an event about a device. Logs an error if the bus refuses it. */
export function announce({ bus, logger }: DirectoryContext, topic: string, key: string, value: object): void {
  try {
    bus.publish(topic, value, { key });
  } catch (error) {
    logger.error('the bus refused an event about a device', { topic, error });
  }
}

/** Counts and logs the failure of work that is retried automatically. */
export function reportRetry({ count, logger }: DirectoryContext, error: unknown): void {
  count('retried');
  logger.debug('work of the device directory failed and will be repeated', { error });
}
