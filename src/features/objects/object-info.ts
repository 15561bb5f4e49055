import type { KeyPlacement, RoleInfo } from '../../state/placement/api.ts';

/** Statistics of an object type on one node. */
export interface TypeInfo extends Omit<RoleInfo, 'kept' | 'waiting'> {
  readonly type: string;
  /** Number of objects whose state is decoded. */
  readonly loaded: number;
}

/** Where an object is. Only its owner reports `stored`, and only if the object has a record. */
export interface ObjectInfo extends KeyPlacement {
  readonly stored?: {
    readonly bytes: number;
    readonly reminders: readonly { readonly name: string; readonly atMs: number; readonly failures: number }[];
    /** The appends and starts of jobs that are not delivered yet, if there are any. */
    readonly outbox?: number;
  };
}
