import type { Operation } from '../host/operations/operation.js';
import type { OperationRequest } from '../host/operations/operation-request.js';
import type { ApiTokens } from '../node/logins/api-tokens.js';
import type { Caller } from '../node/logins/caller.js';
import type { SchemaRounds } from './clients/schema-rounds.js';
import type { ClusterSample } from './cluster-sample.js';
import type { ConsoleNode } from './console-node.js';
import type { FleetRecord } from './fleet/fleet-record.js';
import type { AuditChange } from '../host/audit-log.js';

/** The request of an operation, with what only a console knows. */
export interface OwnRequest extends OperationRequest {
  readonly node: ConsoleNode;
  readonly caller: Caller;
  readonly sample: ClusterSample;
  readonly fleet: FleetRecord;
  readonly schemas: SchemaRounds;
  readonly tokens: ApiTokens;
  readonly operations: readonly Operation[];
  /** The header `Idempotency-Key`. */
  readonly idempotencyKey: string | undefined;
  /** Gives the caller a new password. Rejects with `unauthorized` unless the old one is right. */
  readonly changePassword: (old: string, password: string) => Promise<void>;
  /** Says whether the caller has given its password. Rejects with `unauthorized` if it is wrong, or if a session gives none. */
  readonly confirmPassword: (password: string | undefined) => Promise<boolean>;
  /** Counts more bytes of the heap for the caller, until the request has ended. Throws `overloaded`. */
  readonly hold: (bytes: number) => void;
  /** Puts the request under the quotas for messages and connections. Throws `overloaded` or `too-large`. */
  readonly countAsTraffic: () => void;
  /** Writes into the audit log, with the name and address of the caller. */
  readonly record: (change: Omit<AuditChange, 'user' | 'from'>, kind: 'administration' | 'other') => void;
}
