import type { Operation } from '../host/operations/operation.ts';
import type { OperationRequest } from '../host/operations/operation-request.ts';
import type { ApiTokens } from '../node/logins/api-tokens.ts';
import type { Caller } from '../node/logins/caller.ts';
import type { SchemaRounds } from './clients/schema-rounds.ts';
import type { ClusterSample } from './cluster-sample.ts';
import type { ConsoleNode } from './console-node.ts';
import type { FleetRecord } from './fleet/fleet-record.ts';
import type { AuditChange } from '../host/audit-log.ts';

/**
 * The context that the handler of an HTTP endpoint receives. Endpoints of features see only an `OperationRequest`.
 * Those that the console declares itself also use these members.
 */
export interface ConsoleOperationRequest extends OperationRequest {
  readonly node: ConsoleNode;
  readonly caller: Caller;
  /** The counters of all nodes. */
  readonly sample: ClusterSample;
  /** The summary of devices, alarms and backlogs. */
  readonly fleet: FleetRecord;
  /** The schemas of services and events. */
  readonly schemas: SchemaRounds;
  readonly tokens: ApiTokens;
  readonly operations: readonly Operation[];
  /** Changes the caller's password. Rejects with `unauthorized` unless the old one is correct. */
  readonly changePassword: (old: string, password: string) => Promise<void>;
  /**
   * Resolves with whether the caller has proved its password. Rejects with `unauthorized` if the password is wrong, or
   * if the caller uses a session and gives none.
   */
  readonly confirmPassword: (password: string | undefined) => Promise<boolean>;
  /** Charges more heap bytes to the caller until the request has ended. Throws `overloaded`. */
  readonly chargeMemory: (bytes: number) => void;
  /** Subjects the request to the quotas for messages and connections. Throws `overloaded` or `too-large`. */
  readonly countAsTraffic: () => void;
  /** Writes into the audit log, with the name and address of the caller. */
  readonly record: (change: Omit<AuditChange, 'user' | 'from'>, kind: 'administration' | 'other') => void;
}
