import type { ZoneOf } from '../../../host/zones.ts';
import type { KeyLimit } from '../../../base/time/rate-limit.ts';
import type { NodeHealth } from '../../../host/node-health.ts';
import type { ReplicationOption } from '../../../host/replication-factor.ts';
import type { DiskHeadroom } from '../../../io/storage/disk-watch.ts';
import type { DegradedNodes } from '../../placement/api/degraded-nodes.ts';
import type { Registry } from '../../registry/api.ts';
import type { LocalStreams } from '../local-streams.ts';
import type { LocalStreamsParts } from '../stream-context.ts';
import type { DataNode } from '../stream-directory.ts';
import type { ReplicationPeer } from './replication-peer.ts';

/** The dependencies that all classes of stream replication share. */
export interface ReplicationParts extends Pick<
  LocalStreamsParts,
  'self' | 'bus' | 'logs' | 'store' | 'directory' | 'clock' | 'logger'
> {
  readonly local: LocalStreams;
  readonly concerns: NodeHealth;
  readonly degraded: DegradedNodes;
  /** When the streams of this node started, by `clock.now()`. */
  readonly startedAtMs: number;
  /** The other members with a data directory, including suspect ones. */
  readonly dataNodes: () => readonly DataNode[];
  /**
   * The live members that may have a data directory. Unlike `dataNodes`, this includes members that are still starting.
   */
  readonly storingMembers: () => readonly string[];
  /** Number of nodes that this node's options name, including itself. The seeds may be only a part of the cluster. */
  readonly namedNodeCount: () => number;
  /** The host in the address of a member. */
  readonly hostOf: (node: string) => string | undefined;
  readonly zoneOf: ZoneOf;
  /** The number of replicas of this node. */
  readonly replicationOption: ReplicationOption | undefined;
  /** Reads the free space of this node's disk. Set only if the streams are stored in a data directory. */
  readonly readHeadroom: (() => Promise<DiskHeadroom>) | undefined;
  readonly peer: (node: string, timeoutMs?: number) => ReplicationPeer;
  /**
   * Makes each member publish a marker event on this topic, which shows during a handover where the old leader stops
   * recording and the new one begins. Resolves with the names of the members.
   */
  readonly publishMarkers: (topic: string) => Promise<readonly string[]>;
  /** The registry, which only strict streams use. */
  readonly registry: Pick<Registry, 'get' | 'put' | 'delete'>;
  /** Rate limit for warnings about files. Each file is a stream, so one warning covers all of them. */
  readonly fileWarnings: KeyLimit;
  /** Bytes that new replicas of files are currently writing. The free space of the disk may not reflect them yet. */
  readonly arrivingFiles: { bytes: number };
  /** Returns 32 random hexadecimal digits. */
  readonly newId: () => string;
}

/** Timeout of a call to a replica. A replica that exceeds it is retried once, and then replaced. */
export const responseTimeoutMs = 3000;

/** Maximum bytes of records in one message to another node. */
export const updateBytes: number = 1024 * 1024;
