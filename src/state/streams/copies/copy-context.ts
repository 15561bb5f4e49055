import type { ZoneOf } from '../../../host/zones.js';
import type { KeyLimit } from '../../../base/time/rate-limit.js';
import type { Concerns } from '../../../host/concerns.js';
import type { CopiesOption } from '../../../host/copies.js';
import type { DiskHeadroom } from '../../../io/storage/disk-watch.js';
import type { DegradedNodes } from '../../placement/api/degraded-nodes.js';
import type { Registry } from '../../registry/api.js';
import type { LocalStreams } from '../local-streams.js';
import type { LocalStreamsParts } from '../stream-context.js';
import type { DataNode } from '../stream-directory.js';
import type { CopyPeer } from './copy-peer.js';

/** What replicated streams are built on. */
export interface CopyParts extends Pick<
  LocalStreamsParts,
  'self' | 'bus' | 'logs' | 'store' | 'directory' | 'clock' | 'logger'
> {
  readonly local: LocalStreams;
  readonly concerns: Concerns;
  readonly degraded: DegradedNodes;
  /** When the streams of this node started, by `clock.now()`. */
  readonly startedAtMs: number;
  /** The other members with a data folder, suspect ones included. */
  readonly dataNodes: () => readonly DataNode[];
  /** The living members that may have a data folder. Those that are starting are not among `dataNodes` yet. */
  readonly storingMembers: () => readonly string[];
  /** How many nodes the options of this node name, itself included. Seeds may be only a part of the cluster. */
  readonly namedNodeCount: () => number;
  /** The host in the address of a member. */
  readonly hostOf: (node: string) => string | undefined;
  readonly zoneOf: ZoneOf;
  /** The option `copies` of this node. */
  readonly ownCopies: CopiesOption | undefined;
  /** Looks at the disk of this node. Only a data folder has it. */
  readonly readHeadroom: (() => Promise<DiskHeadroom>) | undefined;
  readonly peer: (node: string, timeoutMs?: number) => CopyPeer;
  /** Lets each member publish an event on this topic. Resolves with their names. */
  readonly publishMarkers: (topic: string) => Promise<readonly string[]>;
  /** Only strict streams use it. */
  readonly registry: Pick<Registry, 'get' | 'put' | 'delete'>;
  /** Each file is a stream, so one warning stands for all files. */
  readonly fileWarnings: KeyLimit;
  /** The bytes that new replicas of files are writing now. The free space of the disk may not show them yet. */
  readonly arrivingFiles: { bytes: number };
  /** Returns 32 random hexadecimal digits. */
  readonly newId: () => string;
}

/** A replica that is silent for this time is asked once more, and then replaced. */
export const answerMs = 3000;

/** Bytes of records in one message to another node. */
export const updateBytes: number = 1024 * 1024;
