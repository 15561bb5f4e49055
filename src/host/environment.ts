import type { HostResolver } from '../io/transport/host-resolver.js';
import type { Clock } from '../base/clock.js';
import type { WireVersions } from '../base/limits.js';
import type { Logger } from '../base/logger.js';
import type { Random } from '../base/random.js';
import type { Compressor } from '../io/codec/compressor.js';
import type { Connections } from '../io/transport/connections.js';
import type { Datagrams } from '../io/transport/datagrams.js';
import type { UnreadBytes } from '../io/transport/unread-bytes.js';
import type { ProcessUsage } from '../io/metrics/process-usage.js';
import type { Metrics } from '../io/metrics/api.js';
import type { ProcessFacts } from '../base/process-facts.js';
import type { Cipher, Scrypt, Secrets } from '../base/secrets.js';
import type { DiskHeadroom, DiskSpeed } from '../io/storage/disk-watch.js';
import type { FolderPause } from '../io/storage/snapshot-files.js';
import type { DiskSpace } from '../io/storage/files.js';
import type { NodeStorage } from '../io/storage/api.js';
import type { HeapReading } from '../cluster/access/heap-guard.js';
import type { MemoryReading } from '../cluster/access/memory-guard.js';

/** Everything that a node takes from its machine. `createNode()` passes the real one, the simulator a simulated one. */
export interface NodeEnvironment {
  readonly clock: Clock;
  /** The same time, with timers that keep the process alive: for the deadlines of a guest's calls. Default: `clock`. */
  readonly callClock?: Clock;
  readonly random: Random;
  readonly secrets: Secrets;
  readonly cipher: Cipher;
  /** Simulations give one that needs no real time. Default: on other threads. */
  readonly scrypt?: Scrypt;
  /** Resolves the names of seeds. Without it the names go to the sockets as they are. */
  readonly resolver?: HostResolver;
  readonly datagrams: Datagrams;
  readonly connections: Connections;
  /** Connections without TLS for devices, also when the links use TLS. */
  readonly deviceConnections: Connections;
  /** Default: `datagrams`. */
  readonly deviceDatagrams?: Datagrams;
  /** Limits the bytes that wait for all clients together. Without it, only each connection has a limit. */
  readonly unread?: UnreadBytes;
  readonly logger: Logger;
  readonly metrics: Metrics;
  /** Packs what an edge sends to its hub. Simulations give one that needs no real time. Default: deflate, on other threads. */
  readonly compressor?: Compressor;
  /** Opens what the node keeps over restarts. Without it the node has no storage. */
  readonly openStorage?: () => Promise<OpenStorage>;
  /** Slots of the device directory, the same on every node and for ever. Only simulations give it, because few are fast. */
  readonly deviceSlots?: number;
  /** @internal The same for each type of keyed objects that has no `slots`. */
  readonly objectSlots?: number | undefined;
  /** Wire versions of this node, for simulations of clusters with several releases. Default: those of this release. */
  readonly wireVersions?: WireVersions;
  /** Facts about this machine that other nodes can read as tags, such as `host.os`. */
  readonly hostTags?: Readonly<Record<string, string>>;
  /** What the service directory says about a simulated process. Default: the facts of this process. */
  readonly processFacts?: ProcessFacts;
  /** Memory and CPU time of this process, for the console. */
  readonly processUsage?: () => ProcessUsage;
  /** True if a test sets the wall clock, so that the node believes its jumps unless other machines disagree. */
  readonly isTimeFake?: () => boolean;
  /** Reads the heap of this process. Without it a node refuses nothing for its heap. */
  readonly readHeap?: () => HeapReading;
  /** Reads all memory of the process. Without it, only quotas limit the payloads that wait for MQTT clients. */
  readonly readMemory?: () => MemoryReading;
  /** Tells of each full collection of garbage. Without it a node closes no connection for its heap. */
  readonly watchHeap?: (listener: (reading: HeapReading) => void) => () => void;
  /** True in a worker of PM2 or `node:cluster`, whose siblings run the same program with the same options. */
  readonly hasSiblings?: () => boolean;
  /** Tells that this process exits. Only synchronous work is possible then. */
  readonly listenExit?: (listener: () => void) => () => void;
  /** Finds the address by which others reach this machine. Used when a node listens on every address and has no `advertise`. */
  readonly publicHost: (seeds: readonly string[]) => string | Promise<string>;
}

/** The storage of a node, and what releases it when the node has stopped. */
export interface OpenStorage extends NodeStorage {
  /** Only a data folder has it. */
  readonly pause?: () => FolderPause;
  /** True while the disk has little space. Only a data folder has it. */
  readonly isLow?: () => boolean;
  /** Only a data folder has it. */
  readonly lastSpace?: () => DiskSpace;
  /** Only a data folder has it. */
  readonly readHeadroom?: () => Promise<DiskHeadroom>;
  /** Only a data folder has it. */
  readonly readSpeed?: () => DiskSpeed;
  /** No node has opened it before. Only a data folder says so. */
  readonly isNew?: boolean;
  /** What the opening has found to be missing in the state. */
  readonly loss?: string | undefined;
  close(): Promise<void>;
}

/** The wire versions of the environment, as options that leave them out when they are not set. */
export function versionsOf({ wireVersions }: NodeEnvironment): Pick<NodeEnvironment, 'wireVersions'> {
  return wireVersions === undefined ? {} : { wireVersions };
}
