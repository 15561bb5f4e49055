import type { Clock } from '../../base/clock.js';
import type { TimerWheel } from '../../base/time/timer-wheel.js';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.js';
import type { KeyedObject } from './api.js';
import type { PlacedRole } from '../../state/placement/api.js';
import type { Alarms } from './alarms.js';
import type { ObjectRecord, ObjectWire } from './object-wire.js';

/** A user-defined method or read. */
export interface ObjectMethod {
  readonly isRead: boolean;
  /** The original function, by which a timer or reminder can identify the method. */
  readonly given: unknown;
  readonly run: (object: KeyedObject<unknown> & { readonly isPlanned: boolean }, input: unknown) => unknown;
}

/** Counts of the events of a type on this node since it was defined. */
export type ObjectCounts = Record<'called' | 'failed' | 'refused' | 'expired' | 'merged' | 'conflict', number>;

/** The state and services that all objects of one type share. */
export interface TypeContext {
  readonly name: string;
  readonly clock: Clock;
  readonly wire: ObjectWire;
  readonly contexts: NodeContexts | undefined;
  readonly role: PlacedRole;
  readonly timers: Alarms;
  readonly reminders: Alarms;
  readonly deadlines: TimerWheel;
  readonly methodMsMax: number;
  readonly counts: ObjectCounts;
  /** Returns the method with this name. Throws `not-found`. */
  method(name: string): ObjectMethod;
  /** The name of a method that is given by its name or as its function. Throws `not-found` or `invalid-options`. */
  nameOf(method: unknown): string;
  /** Decodes the stored record of an object, or creates that of a new one. */
  load(key: string): ObjectRecord;
  /** Logs an error that no caller receives. */
  report(message: string, key: string, error: unknown): void;
  /** Logs the stack of an error that user code has thrown, if it indicates a bug. */
  reportBug(method: string, key: string, error: unknown): void;
}
