/** What a system under test must offer, and the list of systems. Each adapter is one file that exports `contender`. */
import type { StoreType } from './harness/store-servers.ts';
import type { BytesAs, Payload } from './payload.ts';

/** What an adapter is told. */
export interface Setup {
  readonly payload: Payload;
  /** Settings of the variant: serializer, batching. For an earlier release of scalebus, the path of its entry. */
  readonly variant: string;
  /** A free port that this process may listen on. */
  readonly port: number;
  /** Address of the broker, for systems with one. */
  readonly broker: string | undefined;
  /** What the processes that started before this one returned as their address, in order. */
  readonly peers: readonly string[];
  /** Number of processes of the run, and the index of this one. */
  readonly count: number;
  readonly index: number;
  /** The subscribers form a group: one of them gets each event. */
  readonly grouped: boolean;
}

/** Something that was started. */
export interface Started {
  /** Address for the processes that start later. It may be empty if there is a broker. */
  readonly address: string;
  readonly stop: () => Promise<void> | void;
}

/** The calling side of an echo service. */
export interface EchoClient {
  call(value: unknown, done: (answer: unknown) => void, failed: (cause: unknown) => void): void;
  stop(): Promise<void> | void;
}

/** Request and response. */
export interface RpcSide {
  /** Serves an echo. */
  serve(setup: Setup): Promise<Started>;
  /** Resolves when calls can be made. */
  connect(setup: Setup): Promise<EchoClient>;
}

/** The publishing side. */
export interface Publisher {
  publish(topic: string, value: unknown): void;
  /** Called after each burst, for adapters that batch. */
  flush?(): void;
  /** Publishes and waits for a confirmation of the level; only where the system has one. */
  readonly confirmed?: (topic: string, value: unknown, level: string) => Promise<void>;
  stop(): Promise<void> | void;
}

/** What a subscriber wants. */
export interface Wanted {
  readonly topics: readonly string[];
  /** Only one member of the group gets each event. */
  readonly group: string | undefined;
  /** `topic` is the index in `topics`. */
  readonly onEvent: (topic: number, value: unknown) => void;
}

/** Events from one to many. */
export interface BusSide {
  /** Subscribers start before publishers. */
  subscribe(setup: Setup, wanted: Wanted): Promise<Started>;
  /**
   * `setup.peers` are the subscribers. The connection may not be ready yet: the bench publishes probes until events
   * arrive.
   */
  publisher(setup: Setup): Promise<Publisher>;
}

/** The consuming side of a stream. */
export interface StreamClient {
  /** Takes items until the returned function is called. */
  consume(onItem: (value: unknown) => void, failed: (cause: unknown) => void): () => void;
  /** Opens a stream with the usual credit, reads only one item, and resolves with it. */
  stall(): Promise<unknown>;
  stop(): Promise<void> | void;
}

/** Streams of items from a server to a client. */
export interface StreamSide {
  /** Serves an endless stream of the pool's values, as fast as credit allows. */
  serve(setup: Setup, values: readonly unknown[]): Promise<Started>;
  connect(setup: Setup): Promise<StreamClient>;
}

/** One process that takes part in a cluster, for the benches scale, failure and startup. */
export interface ClusterNode {
  readonly address: string;
  /** Members known, itself included; `undefined` where the system has no such notion. */
  members(): number | undefined;
  subscribe(topic: string, onEvent: (value: unknown) => void): Promise<void>;
  /** Returns how many nodes it was accepted for, where the system says so. */
  publish(topic: string, value: unknown): number | undefined;
  /** Serves `name` with an echo. */
  serve(name: string): Promise<void>;
  /** Calls `name` on any node that serves it, with a deadline. */
  call(name: string, value: unknown, timeoutMs: number): Promise<unknown>;
  /** The listener gets the system's own reports of lost events. Some systems never report any. */
  onLoss(listener: (report: LossReport) => void): void;
  stop(): Promise<void> | void;
}

/** A system's report of events that were lost, or may be lost. */
export interface LossReport {
  readonly side: 'publisher' | 'subscriber';
  /** The other node: the receiver in a publisher's report, the publisher in a subscriber's report. */
  readonly about: string;
  /** The number of events; `undefined` if the system does not know it. */
  readonly count: number | undefined;
}

/** Nodes of a cluster. */
export interface ClusterSide {
  start(setup: Setup, name: string): Promise<ClusterNode>;
}

/** A bus inside one process. */
export interface LocalBus {
  /** Returns how to unsubscribe. */
  subscribe(pattern: string, handler: (value: unknown) => void): () => void;
  publish(topic: string, value: unknown): void;
  /** Resolves when all subscriptions receive events. Without this method they do so at once. */
  ready?(): Promise<void>;
  stop?(): Promise<void> | void;
}

/** Publishing inside one process. */
export interface LocalSide {
  /** With `hasWildcards` the patterns may have `*` for one segment of a slash path, however the system spells it itself. */
  create(variant: string, hasWildcards: boolean): Promise<LocalBus> | LocalBus;
  /** Calls handlers before `publish` returns; otherwise on a later turn. */
  readonly synchronous: boolean;
}

/** How a log is kept. */
export interface LogSetup {
  /** An empty folder on the disk. */
  readonly folder: string;
  /** An acknowledged record survives a power failure, for systems that can do it. */
  readonly isSynced: boolean;
}

/** A log that records are appended to and read from. */
export interface BenchLog {
  /** Appends the values on one topic and resolves when all are acknowledged. */
  append(values: readonly Uint8Array[]): Promise<void>;
  /** Reads so many records from the first one on, and hands over each value. */
  read(count: number, onValue: (bytes: Uint8Array, start: number, end: number) => void): Promise<void>;
  stop(): Promise<void> | void;
}

/** Records that survive. */
export interface LogSide {
  open(setup: LogSetup): Promise<BenchLog>;
}

/** One system under test. */
export interface Contender {
  readonly bytesAs?: BytesAs;
  readonly rpc?: RpcSide;
  readonly bus?: BusSide;
  readonly stream?: StreamSide;
  readonly cluster?: ClusterSide;
  readonly local?: LocalSide;
  readonly log?: LogSide;
  /** A broker that runs in a process of its own and is written in JavaScript. */
  readonly broker?: (port: number) => Promise<Started>;
}

/** A broker that is started as an external program. */
export interface ServerProgram {
  readonly program: string;
  /** How a person gets it. */
  readonly get: string;
  readonly args: (port: number) => readonly string[];
  /** An older server is left out. */
  readonly versionMin?: string;
}

/** What the list says about a contender without loading it. */
export interface Entry {
  /** Name in tables and lines. */
  readonly name: string;
  /** Selected together by `--peers`; the name itself selects one. */
  readonly family: string;
  /** Source path of the adapter. */
  readonly module: string;
  readonly variant: string;
  /** The benches that it takes part in. A name includes a payload if the contender supports only that one. */
  readonly does: readonly Kind[];
  /** Settings that make it fast, as its own documents advise. */
  readonly settings: string;
  /** Its packages in bench/peers. The report shows their versions. */
  readonly packages: readonly string[];
  /** Needs a broker: a program, or its own adapter's `broker`. */
  readonly broker?: ServerProgram | 'own';
  /** The server that holds the registry. */
  readonly store?: StoreType;
  /** It is a Java program, and `module` is its source file. It runs only in cases that ask for Java. */
  readonly java?: boolean;
  /** The folder with the pom.xml of a Java program that needs no other file. */
  readonly project?: string;
  /** It is the Go client of NATS, and `module` is its source file. It runs only in cases that ask for it. */
  readonly go?: boolean;
  /** Its bus has groups: one member gets each event. */
  readonly groups?: boolean;
  /** Its bus confirms single events. */
  readonly confirms?: boolean;
  /** What its `of limit` divides by. @defaultValue `limit` */
  readonly ofLimit?: string;
  /** Runs only if a case or the user names it, never with `all`. */
  readonly byName?: boolean;
  /** The cases that include it, each with the name of its bench: `rpc 100 B x64`. */
  readonly joins?: readonly string[];
  /** Flags of Node that its processes are started with. */
  readonly nodeFlags?: readonly string[];
  /** Payload kinds it can carry; all when absent. */
  readonly only?: 'iot' | 'bytes';
}

/** What a contender can do. */
export type Kind = 'rules' | 'rpc' | 'registry' | 'bus' | 'stream' | 'cluster' | 'local' | 'log' | 'copies' | 'jobs';
