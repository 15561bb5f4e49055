import type { Clock } from '../../base/clock.ts';
import type { TimerWheel } from '../../base/time/timer-wheel.ts';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.ts';
import type { KeyedObject, ObjectNode } from './api.ts';
import type { PlacedRole, PlacementRole } from '../../state/placement/api.ts';
import type { Alarms } from './alarms.ts';
import type { ObjectRecord, ObjectWire } from './object-wire.ts';

/** A user-defined method or read. */
export interface ObjectMethod {
  readonly isRead: boolean;
  /** The original function, by which a timer or reminder can identify the method. */
  readonly original: unknown;
  /**
   * Calls the method. `isScheduled` is true if a timer or a reminder has made the call, which then bypasses the
   * schemas.
   */
  readonly run: (object: KeyedObject<unknown> & { readonly isScheduled: boolean }, input: unknown) => unknown;
}

/** Counts of the events of a type on this node since it was defined. */
export type ObjectCounts = Record<'called' | 'failed' | 'refused' | 'expired' | 'merged' | 'conflict', number>;

/** The state and services that all keyed objects of one type share on a node. `HostedType` implements it. */
export interface TypeContext {
  readonly name: string;
  readonly clock: Clock;
  /** Encodes and decodes calls and stored records. */
  readonly codec: ObjectWire;
  /** Carries deadlines and metadata from a caller to the method. Undefined on a node without call contexts. */
  readonly contexts: NodeContexts | undefined;
  /** The type's access to placement, the layer that assigns keys to nodes and stores their records. */
  readonly role: PlacedRole;
  /** Wakes each object when its next timer is due. */
  readonly timerAlarms: Alarms;
  /** Wakes each object when its next reminder, a stored timer, is due. */
  readonly reminderAlarms: Alarms;
  /** Wakes each object whose outbox is not empty. */
  readonly outboxAlarms: Alarms;
  readonly node: ObjectNode;
  /** Returns a new id for an item of an outbox. */
  readonly createId: () => string;
  /** Enforces `methodMsMax` for asynchronous methods. */
  readonly deadlines: TimerWheel;
  readonly methodMsMax: number;
  readonly counts: ObjectCounts;
  /** Combines the records of an object that has had several owners, newest first. */
  readonly merge: NonNullable<PlacementRole['merge']>;
  /** Sets the alarms for the reminders and the outbox of a record. */
  schedule(slot: number, key: string, record: Uint8Array): void;
  /** Returns the method with this name. Throws `not-found`. */
  method(name: string): ObjectMethod;
  /** The name of a method that is given by its name or as its function. Throws `not-found` or `invalid-options`. */
  nameOf(method: unknown): string;
  /** Decodes the stored record of an object, or creates that of a new one. */
  load(key: string): ObjectRecord;
  /** Logs an error that no caller receives. */
  logError(message: string, key: string, error: unknown): void;
  /** Logs the stack of an error that user code has thrown, if it indicates a bug. */
  reportBug(method: string, key: string, error: unknown): void;
}
