import type { HostResolver } from '../io/transport/host-resolver.ts';
import type { Clock } from '../base/clock.ts';
import type { WireVersions } from '../base/limits.ts';
import type { Logger } from '../base/logger.ts';
import type { Project } from '../base/project.ts';
import type { Random } from '../base/random.ts';
import type { Compressor } from '../io/codec/compressor.ts';
import type { Connections } from '../io/transport/connections.ts';
import type { Datagrams } from '../io/transport/datagrams.ts';
import type { UnreadBytes } from '../io/transport/unread-bytes.ts';
import type { ProcessUsage } from '../io/metrics/process-usage.ts';
import type { CpuThrottling } from '../io/nodejs/read-throttling.ts';
import type { Metrics } from '../io/metrics/api.ts';
import type { ProcessFacts } from '../base/process-info.ts';
import type { Cipher, Scrypt, Secrets } from '../base/secrets.ts';
import type { DiskHeadroom, DiskSpeed } from '../io/storage/disk-watch.ts';
import type { DirectoryPause } from '../io/storage/snapshot-files.ts';
import type { DiskSpace } from '../io/storage/files.ts';
import type { NodeStorage } from '../io/storage/api.ts';
import type { HeapReading } from '../cluster/access/heap-guard.ts';
import type { MemoryReading } from '../cluster/access/memory-guard.ts';

/** Everything that a node takes from its machine. `createNode()` passes the real one, the simulator a simulated one. */
export interface NodeEnvironment {
  readonly clock: Clock;
  /**
   * Like `clock`, but its timers keep the process alive. Used for the call deadlines of a guest, a program that
   * connects to a node without joining the cluster. Default: `clock`.
   */
  readonly callClock?: Clock;
  readonly random: Random;
  readonly secrets: Secrets;
  readonly cipher: Cipher;
  /** Password hashing. Simulations inject one that takes no real time. Default: scrypt on other threads. */
  readonly scrypt?: Scrypt;
  /** Resolves the host names of seeds. If undefined, the names are passed to the sockets unresolved. */
  readonly resolver?: HostResolver;
  readonly datagrams: Datagrams;
  readonly connections: Connections;
  /** Connections without TLS for devices, also when the links use TLS. */
  readonly deviceConnections: Connections;
  /** UDP sockets for devices. Default: `datagrams`. */
  readonly deviceDatagrams?: Datagrams;
  /** Limits the total size of the send buffers of all clients. If undefined, only the per-connection limits apply. */
  readonly unread?: UnreadBytes;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /**
   * Compresses what an edge, a node at a remote site, sends to its central cluster. Simulations inject one that takes
   * no real time. Default: deflate on other threads.
   */
  readonly compressor?: Compressor;
  /** Opens the node's persistent storage. If undefined, the node has no storage. */
  readonly openStorage?: () => Promise<OpenStorage>;
  /**
   * Number of slots (groups of keys that move between nodes as a whole) of the device directory. It must be the same on
   * all nodes and never change. Only simulations set it, because fewer slots are faster.
   */
  readonly deviceSlots?: number;
  /** @internal Like `deviceSlots`, for each type of keyed object that does not set `slots`. */
  readonly objectSlots?: number | undefined;
  /** @internal True if all nodes count as running on one machine, whatever their addresses, as in a simulation. */
  readonly isOneMachine?: boolean;
  /** Wire versions of this node, for simulations of clusters with several releases. Default: those of this release. */
  readonly wireVersions?: WireVersions;
  /** Finds the project of this program. If undefined, as in a simulation, it fits every project. */
  readonly findProject?: () => Project;
  /** Metadata about this machine that other nodes can read as tags, such as `host.os`. */
  readonly hostTags?: Readonly<Record<string, string>>;
  /** Process metadata that the service directory shows for a simulated process. Default: that of this process. */
  readonly processFacts?: ProcessFacts;
  /** Memory and CPU time of this process, for the console. */
  readonly processUsage?: () => ProcessUsage;
  /** @internal Reads how often a CPU limit has stopped this process. */
  readonly readThrottling?: () => CpuThrottling | undefined;
  /** @internal True if the disks of all nodes are only memory, as in a simulation. Secrets then need no data key. */
  readonly isDiskFake?: () => boolean;
  /** True if a test sets the wall clock. The node then trusts its jumps unless other machines disagree. */
  readonly isTimeFake?: () => boolean;
  /** Reads the heap usage of this process. If undefined, the node never refuses work for heap pressure. */
  readonly readHeap?: () => HeapReading;
  /**
   * Reads the total memory usage of the process. If undefined, only quotas limit the payloads queued for MQTT clients.
   */
  readonly readMemory?: () => MemoryReading;
  /**
   * Calls the listener after each full garbage collection. If undefined, the node never closes connections for heap
   * pressure.
   */
  readonly watchHeap?: (listener: (reading: HeapReading) => void) => () => void;
  /** True in a worker of PM2 or `node:cluster`, whose siblings run the same program with the same options. */
  readonly hasSiblings?: () => boolean;
  /** Calls the listener when this process exits. Only synchronous work is possible then. */
  readonly listenExit?: (listener: () => void) => () => void;
  /**
   * Finds the address by which others reach this machine. Used when a node listens on every address and has no
   * `advertise`.
   */
  readonly publicHost: (seeds: readonly string[]) => string | Promise<string>;
}

/** The storage of a node, with `close` to release it after the node has stopped. */
export interface OpenStorage extends NodeStorage {
  /** Pauses all writes, for a backup. Defined only for a data directory. */
  readonly pause?: () => DirectoryPause;
  /** True while the disk is low on space. Defined only for a data directory. */
  readonly isLow?: () => boolean;
  /** Returns the disk space as of the last poll. Defined only for a data directory. */
  readonly lastSpace?: () => DiskSpace;
  /** Reads how many bytes can be written before logs drop or reject records. Defined only for a data directory. */
  readonly readHeadroom?: () => Promise<DiskHeadroom>;
  /** Returns how fast the disk syncs. Defined only for a data directory. */
  readonly readSpeed?: () => DiskSpeed;
  /** Returns the size of the files of a log, without opening it. Defined only for a data directory. */
  readonly measureLog?: (name: string) => Promise<number>;
  /** True if no node has opened this storage before. Set only for a data directory. */
  readonly isNew?: boolean;
  /** Set if stored state was found to be missing when the storage was opened. Describes what is missing. */
  readonly loss?: string | undefined;
  close(): Promise<void>;
}

/** Returns the environment's wire versions as options to spread. The property is omitted if they are not set. */
export function versionsOf({ wireVersions }: NodeEnvironment): Pick<NodeEnvironment, 'wireVersions'> {
  return wireVersions === undefined ? {} : { wireVersions };
}
