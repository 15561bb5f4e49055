/**
 * The contract of the operations service, through which commands such as `scalebus drain`, `backup`, `doctor` and
 * `bench` reach a node. A *drain* moves the work of a node to the others and stops it. A *voter* is a node that
 * replicates the embedded registry, the cluster's consistent store, by Raft.
 */

import { call, defineService, type MethodInput, type MethodOutput, stream } from '../../cluster/rpc/contract.ts';
import type { FamilyLines, ProcessShare } from '../../io/metrics/metrics-page.ts';
import type { Finding } from './finding.ts';
import { warningsWire, noticesWire } from '../health-wire.ts';
import type { WeakPoint } from '../node-health.ts';

/** The state of a node that an operator must know before a change such as a drain or a backup. */
export interface NodeCondition {
  /** The wall-clock time of the node's machine. */
  readonly wallMs: number;
  /** Where the node stores data: `folder` is a data directory, and `other` is the option `storage`. */
  readonly storage: 'folder' | 'other' | 'none';
  /**
   * Number of slots that this node owns. A slot is a group of keys of state such as objects, devices or MQTT sessions.
   */
  readonly slots: number;
  /** Descriptions of everything that is still starting, is moving, or has no complete replica. */
  readonly unsettled: readonly string[];
  /** Reasons why specific nodes must not stop. Nodes of `scalebus/core` omit it. */
  readonly needed?: readonly { readonly node: string; readonly reason: string }[];
  /** True if the node is being drained, so that other drains have to wait. */
  readonly isNextToStop: boolean;
  /** The addresses of all voters, if this node is one. */
  readonly voters: readonly string[];
  /**
   * Replaces `voters` if a full disk keeps this node from voting. Its data directory still has all that it has
   * acknowledged, so it counts as a voter in a backup.
   */
  readonly votersOnFullDisk?: readonly string[];
  /** True if the node uses the embedded registry. Nodes of `scalebus/core` omit this field and those below. */
  readonly needsVoters?: boolean;
  /** Descriptions of the data that is unavailable until absent nodes return, such as `stream orders (on c)`. */
  readonly unserved?: readonly string[];
  /** False if a warning reports that work has stopped, such as the recording of a stream. */
  readonly isWorking?: boolean;
  /**
   * The voters that this node cannot reach at their addresses. Only a Raft leader or candidate knows any.
   */
  readonly unreached?: readonly string[];
}

/** A voter, as `scalebus registry voters status` shows it. */
export type VoterRow = { readonly address: string } & (
  | {
      readonly role: 'client' | 'standby' | 'follower' | 'candidate' | 'leader';
      readonly node: string;
      readonly term: number;
      readonly index: number;
    }
  | { readonly role: 'down'; readonly error: string }
);

export interface DrainRequest {
  /** Maximum wait for complete replicas. With 0, the node does not check them. */
  readonly waitMs: number;
}

/** A request to report what would be lost with a node, and optionally to declare it lost. */
export interface LossRequest {
  readonly node: string;
  /** Whether to declare the node lost. If false, nothing changes. */
  readonly yes: boolean;
}

/** The data that is lost with a node. */
export interface LossReport {
  readonly node: string;
  /** True if this request has declared the node lost. */
  readonly isLost: boolean;
  /** Descriptions of the data that is lost if the node never returns. */
  readonly givesUp: readonly string[];
  /** Members that did not respond. They may know of more data that depends on the node. */
  readonly unasked: readonly string[];
}

export interface BackupFile {
  readonly path: string;
  readonly bytes: number;
}

/** A request for one chunk of a backup. `file` is an index into the list of files, and `at` is a byte offset. */
export interface BackupRead {
  readonly id: string;
  readonly file: number;
  readonly at: number;
}

/** A benchmark that one node runs against another. */
export interface LoadRequest {
  readonly kind: 'events' | 'calls';
  readonly to: string;
  readonly durationMs: number;
  readonly bytes: number;
  readonly inFlight: number;
}

/** The result of a benchmark. Latencies are measured up to the response or the confirmation. */
export interface LoadResult {
  readonly perSecond: number;
  readonly medianMs: number;
  readonly p99Ms: number;
}

/** The methods behind `scalebus drain`, `backup`, `doctor` and `bench`. */
export type OperationsMethods = typeof operationsContract.methods;

/** The service behind the operator commands, which every node offers. */
export const operationsContract = defineService('scalebus.operations', {
  version: '1.0.0',
  methods: {
    condition: call<void, NodeCondition>({ idempotent: true }),
    metricLines: call<ProcessShare, readonly FamilyLines[]>({ idempotent: true }),
    examine: call<void, readonly Finding[]>({ idempotent: true }),
    voters: call<void, readonly VoterRow[]>({ idempotent: true }),
    /** Takes the name of a member. */
    addVoter: call<string, readonly VoterRow[]>(),
    /** Takes the address of a voter. */
    removeVoter: call<string, readonly VoterRow[]>(),
    /** Responds when the node begins to stop. */
    drain: call<DrainRequest>(),
    // Reports what would be lost with an absent node, and optionally declares it lost.
    lose: call<LossRequest, LossReport>({ idempotent: true }),
    /**
     * Takes the name of an absent node, and describes the data on this node that is unavailable until that node
     * returns.
     */
    waitsFor: call<string, readonly string[]>({ idempotent: true }),
    // The health of the node: its single points of failure, its current warnings, and notices of imminent failures.
    weakPoints: call<void, readonly WeakPoint[]>({ idempotent: true }),
    concerns: warningsWire.method,
    notices: noticesWire.method,
    // A backup calls the next four methods, and identifies itself by an id, which is their string input. `beginBackup`
    // pauses writes until `resumeWrites`, and lists the files to read.
    beginBackup: call<string, readonly BackupFile[]>(),
    resumeWrites: call<string>(),
    readBackup: call<BackupRead, Uint8Array>({ idempotent: true }),
    endBackup: call<string>({ idempotent: true }),
    /** Makes the gossip port echo these bytes when they arrive. */
    expectDatagram: call<Uint8Array>(),
    sendLoad: call<LoadRequest, LoadResult>(),
    echo: call<Uint8Array, Uint8Array>(),
    /**
     * Yields 0 when it has subscribed to the topic, and the number of events once an event with the value `true`
     * arrives.
     */
    countEvents: stream<string, number>(),
  },
});

/**
 * Anything that can call the operations service: the `rpc` of a node, or a guest, which is a connected program that is
 * not a member, such as the command line.
 */
export interface OperationsCaller {
  invoke(service: string, method: string, input: unknown, options: OperationsTarget): Promise<unknown>;
}

/** The node that is called. */
export interface OperationsTarget {
  readonly node: string;
  readonly timeoutMs: number;
}

/** Calls a method of the operations service on one node. */
export function invokeOnNode<Name extends keyof OperationsMethods>(
  caller: OperationsCaller,
  target: OperationsTarget,
  method: Name,
  input: MethodInput<OperationsMethods[Name]>,
): Promise<MethodOutput<OperationsMethods[Name]>>;
export function invokeOnNode(
  caller: OperationsCaller,
  target: OperationsTarget,
  method: string,
  input: unknown,
): Promise<unknown> {
  return caller.invoke(operationsContract.name, method, input, target);
}
