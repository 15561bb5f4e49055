import type { Clock } from '../../base/clock.js';
import type { TimerWheel } from '../../base/time/timer-wheel.js';
import type { NodeContexts } from '../../cluster/rpc/node-contexts.js';
import type { KeyedObject } from './api.js';
import type { PlacedRole } from '../../state/placement/api.js';
import type { Alarms } from './alarms.js';
import type { ObjectRecord, ObjectWire } from './object-wire.js';

/** A method or a read of the program. */
export interface ObjectMethod {
  readonly isRead: boolean;
  /** The function as the program gave it. */
  readonly given: unknown;
  readonly run: (object: KeyedObject<unknown> & { readonly isPlanned: boolean }, input: unknown) => unknown;
}

/** Events of a type on this node since its start. */
export type ObjectCounts = Record<'called' | 'failed' | 'refused' | 'expired' | 'merged' | 'conflict', number>;

/** What the objects of one type share. */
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
  /** Throws `not-found`. */
  method(name: string): ObjectMethod;
  /** The name of a method that is given by its name or as its function. Throws `not-found` or `invalid-options`. */
  nameOf(method: unknown): string;
  /** The stored record, or that of a new object. */
  load(key: string): ObjectRecord;
  /** Reports an error that no caller gets. */
  report(text: string, key: string, error: unknown): void;
  /** Logs the stack of what a function of the program threw, if that is a bug. */
  reportBug(method: string, key: string, error: unknown): void;
}
