import type { Observable } from 'rxjs';
import { defer } from 'rxjs/internal/observable/defer';
import { mergeMap } from 'rxjs/internal/operators/mergeMap';
import { inSubscriberContext } from '../../cluster/rpc/emit-in.ts';
import { onAbort } from '../../base/abort-listener.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { ClusterError } from '../../base/errors.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { ignoringSink } from '../../cluster/link/machine/ignoring-sink.ts';
import { type Links, type StreamAcceptor, streamErrorCodes } from '../../cluster/link/api.ts';
import type { SharedTable } from '../../cluster/table/api.ts';
import { listPeersWithVoters } from '../../host/member-traits.ts';
import type { ReplicationOption } from '../../host/replication-factor.ts';
import type { Registry, RegistryState } from './api.ts';
import type { UserLocks } from './client/user-locks.ts';
import type { VoterStatus } from './machine/responses.ts';
import type { ResolvedRegistryOptions } from './options.ts';

/** The options of the node that the registry reads. */
export interface RegistryHostOptions {
  readonly name: string;
  readonly tags: Readonly<Record<string, string>>;
  readonly registry: ResolvedRegistryOptions;
  readonly copies?: ReplicationOption | undefined;
}

/** Administration of the voters of the embedded registry. */
export interface Voters {
  /** The status that each voter reports, by address. It needs no majority. */
  voters(): Promise<ReadonlyMap<string, VoterStatus | ClusterError>>;
  changeVoters(change: 'add' | 'remove', address: string): Promise<void>;
}

/** The registry of a running node. */
export interface RunningRegistry {
  readonly registry: Registry;
  /** The locks that this node takes on behalf of users of the console. */
  readonly lent: UserLocks;
  /** Accepts the channels of voters and clients; `undefined` with an external back end. */
  readonly accept: StreamAcceptor | undefined;
  /** The addresses of all voters if this node is one; otherwise empty. */
  readonly voters: () => readonly string[];
  readonly votersOnFullDisk: () => readonly string[];
  /** Administration of the voters; `undefined` with an external back end. */
  readonly admin: Voters | undefined;
  /** Transfers the Raft leadership to another voter, if this node has it. */
  transferLeadership(): Promise<void>;
  prepareStop(): Promise<void>;
  stop(): Promise<void>;
}

/**
 * The implementation of `node.registry`: a facade that loads the registry feature on first use, or when another node
 * connects to this one as a voter. A *voter* is a node that keeps the embedded registry by Raft. Voters announce
 * themselves in a shared table, from which this class learns that the cluster has a registry without loading the
 * feature.
 */
export class NodeRegistry implements Registry {
  readonly #start: () => Promise<RunningRegistry>;
  readonly #holdStop: () => Unlisten;
  #running: RunningRegistry | undefined;
  /** Listeners of `whenPresent`; `undefined` as soon as the cluster has a registry. */
  #presenceListeners: (() => void)[] | undefined = [];

  readonly state$: Registry['state$'] = this.#observe((registry) => registry.state$);
  readonly get: Registry['get'] = (...input) => this.#call((registry) => registry.get(...input));
  readonly list: Registry['list'] = (...input) => this.#call((registry) => registry.list(...input));
  readonly children: Registry['children'] = (...input) => this.#call((registry) => registry.children(...input));
  readonly put: Registry['put'] = (...input) => this.#call((registry) => registry.put(...input));
  readonly delete: Registry['delete'] = (...input) => this.#call((registry) => registry.delete(...input));
  readonly commit: Registry['commit'] = (commit) => this.#call((registry) => registry.commit(commit));
  readonly watch: Registry['watch'] = (...input) => this.#observe((registry) => registry.watch(...input));
  readonly session: Registry['session'] = () => this.#call((registry) => registry.session());
  readonly lock: Registry['lock'] = async (...input) => {
    const lock = await this.#call((registry) => registry.lock(...input));
    // Delay the node's stop until the lock is lost or released. A graceful stop waits only for running handlers, and
    // work under a lock may run outside of them, for example in a timer.
    onAbort(lock.lost, this.#holdStop());
    return lock;
  };
  readonly elect: Registry['elect'] = (...input) => this.#call((registry) => registry.elect(...input));
  readonly leader$: Registry['leader$'] = (name) => this.#observe((registry) => registry.leader$(name));
  readonly register: Registry['register'] = (...input) => this.#call((registry) => registry.register(...input));
  readonly instances: Registry['instances'] = (service) => this.#call((registry) => registry.instances(service));
  readonly instances$: Registry['instances$'] = (service) => this.#observe((registry) => registry.instances$(service));

  constructor(start: () => Promise<RunningRegistry>, holdStop: () => Unlisten) {
    this.#holdStop = holdStop;
    this.#start = start;
  }

  get state(): RegistryState {
    return this.#running?.registry.state ?? 'connecting';
  }

  /** The addresses of all voters if this node is one; otherwise empty. */
  get voters(): readonly string[] {
    return this.#running?.voters() ?? [];
  }

  /** The addresses of all voters if this node is one, but cannot vote because its disk is full. Otherwise empty. */
  get votersOnFullDisk(): readonly string[] {
    return this.#running?.votersOnFullDisk() ?? [];
  }

  /** True if this node has a registry by its options or its directory, or a member names or announces voters. */
  get isPresent(): boolean {
    return this.#presenceListeners === undefined;
  }

  /** Calls the listener once, as soon as `isPresent` is true. */
  whenPresent(listener: () => void): void {
    if (this.#presenceListeners === undefined) listener();
    else this.#presenceListeners.push(listener);
  }

  /** Listens for announcements of voters, and for requests of other nodes. With `isNeeded` it loads the feature now. */
  async attach(
    { links, registryTable: table }: { readonly links: Links; readonly registryTable: SharedTable },
    logger: Logger,
    isNeeded: boolean,
  ): Promise<void> {
    if (isNeeded) await this.load();
    links.serve('registry', (incoming) => {
      if (this.#running?.accept !== undefined) return this.#running.accept(incoming);
      // Reject the channel while the feature loads; the other node dials again.
      incoming.stream.fail(streamErrorCodes.rejected, emptyBytes);
      this.load().catch((error: unknown) =>
        logger.debug('the registry could not be loaded for another node', { error }),
      );
      return ignoringSink;
    });
    table.listen(({ kind }) => (kind === 'set' ? this.#markPresent() : undefined));
    const checkPeers = (): void =>
      !this.isPresent && listPeersWithVoters(links).length > 0 ? this.#markPresent() : undefined;
    links.listen(checkPeers);
    checkPeers();
    if (isNeeded || table.nodes().some((node) => table.rowsOf(node).size > 0)) this.#markPresent();
  }

  /** Transfers the Raft leadership to another voter, if this node has it. */
  async transferLeadership(): Promise<void> {
    await this.#running?.transferLeadership();
  }

  #markPresent(): void {
    const waiting = this.#presenceListeners ?? [];
    this.#presenceListeners = undefined;
    for (const listener of waiting) listener();
  }

  async load(): Promise<RunningRegistry> {
    this.#running = await this.#start();
    return this.#running;
  }

  #call<T>(run: (registry: Registry) => Promise<T>): Promise<T> {
    return this.#running === undefined
      ? this.load().then(({ registry }) => run(registry))
      : run(this.#running.registry);
  }

  #observe<T>(open: (registry: Registry) => Observable<T>): Observable<T> {
    return defer(() => this.load()).pipe(
      mergeMap(({ registry }) => open(registry)),
      inSubscriberContext,
    );
  }
}
