import { AbortListener } from '../../base/abort-listener.ts';
import type { CancelToken } from '../../base/cancel.ts';
import type { Clock } from '../../base/clock.ts';
import { closableGenerator } from '../../base/closable-items.ts';
import type { ErrorOrigin } from '../../base/error-body.ts';
import { ClusterError } from '../../base/errors.ts';
import type { NodeId } from '../../base/ids.ts';
import { receivingGroupsMax } from '../../base/limits.ts';
import type { Unlisten } from '../../base/listeners.ts';
import type { Random } from '../../base/random.ts';
import type { Resolved } from '../../config/field.ts';
import { runOutside } from '../../io/nodejs/async-context.ts';
import { noteFailedRequest } from '../rpc/server-errors.ts';
import { chooseCandidate, type Candidate } from './machine/group.ts';
import { TopicTrie } from './machine/topic-trie.ts';
import type { BusEvent, CurrentGroupStrategy } from './api.ts';
import { nodeToCandidate } from './candidate.ts';
import type { Explanation } from './explain.ts';
import { noHeaders, SharedEvent } from './event.ts';
import { assertAllowed, type BusHooks } from './hooks.ts';
import { LocalResponseSink } from './local-response-sink.ts';
import type { requestManyOptions } from './method-fields.ts';
import { OpenRequest, type RequestTarget } from './open-request.ts';
import { type ResponseSink, type ResponseSource, noResponses, type BusRequest } from './responses.ts';
import type { Outlet, RemoteResponder, RouteMember } from './outlet.ts';
import type { Responder } from './responder.ts';
import type { SubscriptionFilter } from './subscription-filter.ts';
import { toReceived } from '../../io/codec/data-codec.ts';

/** The options of `request` or `requestMany`, after they are read. */
export type ResolvedRequestOptions = Resolved<typeof requestManyOptions>;

export interface BusRequestsDeps {
  readonly clock: Clock;
  readonly random: Random;
  readonly self: NodeId;
  /** The connection of the bus to other nodes. `undefined` in a bus without a cluster. */
  readonly outlet: Outlet | undefined;
  readonly hooks: BusHooks;
  readonly checkValues: boolean;
  /** Makes the errors of local responders look like those of other nodes. Undefined in a bus without a cluster. */
  readonly origin?: ErrorOrigin;
}

/**
 * Request and response on the bus. A *responder* is a handler that was registered with `respond` for a topic pattern.
 * `BusCore` calls this class to send this node's requests, and the cluster layer calls `serveRemote` with the requests
 * of other nodes.
 *
 * A request goes to every matching responder outside a group (called *plain*), and to one member of each group. The
 * requester chooses the node for each group, and that node chooses its member. Responders on nodes that are suspected
 * of having failed are used only if no other responder is certain to serve the topic. The targets are fixed when the
 * request starts; an `OpenRequest` then collects their responses and enforces the deadline.
 *
 * A responder may serve only some topics of its pattern. Before its node gets the request, it then gets a *probe*,
 * which runs no handler and only checks whether the topic is served there.
 *
 * A request is in `#openRequests` from its start until its caller stops reading, so that `stop` can fail it.
 */
export class BusRequests {
  readonly #deps: BusRequestsDeps;
  readonly #trie = new TopicTrie<Responder, readonly Responder[]>((responders) => responders);
  readonly #responders = new Set<Responder>();
  readonly #openRequests = new Set<OpenRequest>();

  constructor(deps: BusRequestsDeps) {
    this.#deps = deps;
  }

  add(responder: Responder): void {
    this.#responders.add(responder);
    for (const pattern of responder.filter.patterns) this.#trie.add(pattern, responder);
  }

  remove(responder: Responder): void {
    this.#responders.delete(responder);
    for (const pattern of responder.filter.patterns) this.#trie.remove(pattern, responder);
  }

  update(responder: Responder, filter: SubscriptionFilter): void {
    this.remove(responder);
    responder.filter = filter;
    responder.revision += 1;
    this.add(responder);
  }

  responders(): readonly Responder[] {
    return [...this.#responders];
  }

  /** Lists the responders of a topic, those of this node first. */
  explain(topic: string): Explanation['responders'] {
    const localResponders = this.#trie.find(topic).match;
    const groups = new Set(
      localResponders.flatMap(({ options }) => (options.group === undefined ? [] : [options.group.name])),
    );
    const plain = localResponders.filter(({ options }) => options.group === undefined).length;
    const localEntry = localResponders.length === 0 ? [] : [{ node: this.#deps.self.name, plain, groups: [...groups] }];
    const others = this.#deps.outlet?.findResponders(topic) ?? [];
    return [
      ...localEntry,
      ...others.map((other) => ({
        node: other.node,
        plain: other.plain,
        groups: other.groups.map(({ name }) => name),
      })),
    ];
  }

  async request(topic: string, value: unknown, options: ResolvedRequestOptions): Promise<BusEvent> {
    let openRequest: OpenRequest | undefined;
    try {
      openRequest = this.#start(topic, value, { ...options, answersMax: 1 });
      const response = await openRequest.next();
      if (response !== undefined) return response;
      throw (
        openRequest.lastError ?? new ClusterError('no-responders', `the responders of ${topic} ended without a reply`)
      );
    } catch (error) {
      throw noteFailedRequest(error);
    } finally {
      if (openRequest !== undefined) this.#end(openRequest);
    }
  }

  /** `readOptions` is called at the first read, so that its errors reach the reader like all others. */
  requestMany(
    topic: string,
    value: unknown,
    readOptions: () => ResolvedRequestOptions,
  ): AsyncGenerator<BusEvent, void> {
    return closableGenerator((closed) => this.#readResponses(topic, value, readOptions, closed));
  }

  async *#readResponses(
    topic: string,
    value: unknown,
    readOptions: () => ResolvedRequestOptions,
    closed: CancelToken,
  ): AsyncGenerator<BusEvent, void> {
    let openRequest: OpenRequest | undefined;
    let hasResponse = false;
    try {
      openRequest = this.#start(topic, value, readOptions());
      closed.listen(() => openRequest?.stop());
      for (let response = await openRequest.next(); response !== undefined; response = await openRequest.next()) {
        hasResponse = true;
        yield response;
      }
      if (!hasResponse && !closed.cancelled && openRequest.lastError !== undefined) throw openRequest.lastError;
    } catch (error) {
      throw noteFailedRequest(error);
    } finally {
      if (openRequest !== undefined) this.#end(openRequest);
    }
  }

  /**
   * Serves a request from another node, with one member of each group that this node was chosen for, and with the
   * responders outside groups.
   */
  serveRemote(request: BusRequest, source: string, sink: ResponseSink): ResponseSource {
    const responders = this.#selectLocalResponders(request.topic, { ...request, isFromOtherNode: true });
    if (request.isProbe === true) {
      const isServedHere = responders.some((responder) => servesTopic(responder, request.topic));
      sink.onEnd(
        isServedHere ? undefined : new ClusterError('no-responders', `${request.topic} has no responder here`),
      );
      return noResponses;
    }
    const event = new SharedEvent(request.topic, request.value, {
      headers: request.headers,
      source,
      expiresAt: undefined,
    });
    // A connection keeps the async context of the code that opened it, which must not leak into handlers.
    return runOutside(() => mergeResponders(responders, event, sink, request));
  }

  stop(reason: string): void {
    const stopped = new ClusterError('stopped', `${reason}; the request was not answered before`);
    for (const openRequest of this.#openRequests) openRequest.fail(stopped);
    for (const responder of this.#responders) this.remove(responder);
  }

  #start(rawTopic: string, value: unknown, options: ResolvedRequestOptions): OpenRequest {
    const { clock, hooks, self } = this.#deps;
    // The hook gets the normal form of the topic, so that another spelling cannot bypass it.
    const { topic } = this.#trie.find(rawTopic);
    assertAllowed(hooks, { action: 'request', topic, node: self.name });
    const { signal } = options;
    const targets = this.#findTargets(topic, value, options);
    if (targets.length === 0) throw new ClusterError('no-responders', `no node responds on ${topic}`);
    const openRequest = new OpenRequest({
      clock,
      topic,
      timeoutMs: options.timeoutMs,
      stallMs: options.stallMs,
      answersMax: options.answersMax,
      cancel: signal === undefined ? options.cancel : new AbortToken(signal),
    });
    this.#openRequests.add(openRequest);
    openRequest.start(targets);
    return openRequest;
  }

  #end(openRequest: OpenRequest): void {
    openRequest.stop();
    this.#openRequests.delete(openRequest);
  }

  #findTargets(topic: string, value: unknown, options: ResolvedRequestOptions): readonly RequestTarget[] {
    const resolvedValue: unknown = typeof value === 'function' ? value() : value;
    const evaluated = this.#deps.checkValues ? toReceived(resolvedValue) : resolvedValue;
    const remote = this.#deps.outlet?.findResponders(topic) ?? [];
    const healthy = remote.filter(({ isSuspect }) => !isSuspect);
    const targets = this.#targetsAmong(healthy, topic, evaluated, options);
    // These targets suffice if no node is suspected, or if one of them needs no probe and is thus certain to serve the
    // topic.
    if (healthy.length === remote.length || targets.some(({ sendProbe: question }) => question === undefined)) {
      return targets;
    }
    // A suspected node is usually just slow, so do not report `no-responders` without trying it.
    return this.#targetsAmong(remote, topic, evaluated, options);
  }

  /** Selects the responders that get a request, among those of this node and `remote`. */
  #targetsAmong(
    remote: readonly RemoteResponder[],
    topic: string,
    evaluated: unknown,
    options: ResolvedRequestOptions,
  ): readonly RequestTarget[] {
    const { self, outlet, origin, checkValues } = this.#deps;
    const key = options.key ?? topic;
    const headers = options.headers ?? noHeaders;
    const groupsByNode = this.#chooseGroupNodes(topic, key, remote, options.exceptGroups ?? []);
    const localResponders = this.#selectLocalResponders(topic, {
      isFromOtherNode: false,
      plain: true,
      groups: groupsByNode.get(self.name) ?? [],
      key,
    });
    const { timeoutMs } = options;
    const event = new SharedEvent(topic, evaluated, { headers, source: self.name, expiresAt: undefined });
    const targets: RequestTarget[] = localResponders
      .filter((responder) => servesTopic(responder, topic))
      .map((responder) => ({
        node: self.name,
        sendRequest: (sink) => responder.handle(event, new LocalResponseSink(sink, origin, checkValues), timeoutMs),
      }));
    for (const responder of remote) {
      const groups = groupsByNode.get(responder.node) ?? [];
      if (outlet === undefined || (responder.plain === 0 && groups.length === 0)) continue;
      const request = { topic, value: evaluated, headers, timeoutMs, groups, plain: responder.plain > 0, key };
      targets.push(toTarget(outlet, responder, request));
    }
    return targets;
  }

  /**
   * Selects the responders of this node that should respond: all outside groups if `selection.plain` is set, and one of
   * each group in `selection.groups`.
   */
  #selectLocalResponders(topic: string, selection: LocalSelection): readonly Responder[] {
    const matching = this.#trie
      .find(topic)
      // The option `broker` accepts requests from other nodes, and `local` those of this node.
      .match.filter((responder) => (selection.isFromOtherNode ? responder.options.broker : responder.options.local))
      .filter((responder) => responder.filter.only === undefined || responder.filter.accepts(topic));
    const chosen = selection.plain ? matching.filter((responder) => responder.options.group === undefined) : [];
    for (const name of selection.groups) {
      const members = matching.filter((responder) => responder.options.group?.name === name);
      const strategy = members[0]?.options.group?.strategy ?? 'random';
      const index = chooseCandidate(strategy, members.map(responderToCandidate), selection.key, this.#deps.random);
      const member = members[index];
      if (member !== undefined) chosen.push(member);
    }
    return chosen;
  }

  /** Chooses a node for each group; returns the groups of each chosen node. */
  #chooseGroupNodes(
    topic: string,
    key: string,
    remote: readonly {
      readonly groups: readonly { name: string; strategy: CurrentGroupStrategy; nodes: readonly RouteMember[] }[];
    }[],
    except: readonly string[],
  ): ReadonlyMap<string, readonly string[]> {
    const { self, random } = this.#deps;
    const groups = new Map<string, { strategy: CurrentGroupStrategy; candidates: Candidate[] }>();
    for (const responder of this.#trie.find(topic).match) {
      const group = responder.options.group;
      if (group === undefined || !isCandidate(responder, remote)) continue;
      const entry = groups.get(group.name) ?? { strategy: group.strategy, candidates: [] };
      groups.set(group.name, entry);
      // The choice is between nodes, so this node is added only once, represented by its oldest member of the group.
      if (entry.candidates.length > 0) continue;
      entry.candidates.push({ ...responderToCandidate(responder), name: self.name, epoch: self.epoch });
    }
    for (const { groups: remoteGroups } of remote) {
      for (const { name, strategy, nodes } of remoteGroups) {
        const entry = groups.get(name) ?? { strategy, candidates: [] };
        groups.set(name, entry);
        for (const member of nodes) entry.candidates.push(nodeToCandidate(member));
      }
    }
    for (const name of except) groups.delete(name);
    const groupsByNode = new Map<string, string[]>();
    for (const [name, { strategy, candidates }] of groups) {
      const winner = candidates[chooseCandidate(strategy, candidates, key, random)]?.name;
      if (winner !== undefined) addWinner(groupsByNode, winner, name);
    }
    return groupsByNode;
  }
}

/** Records that a node was chosen for a group, unless it already has as many groups as one request can name. */
function addWinner(groupsByNode: Map<string, string[]>, node: string, group: string): void {
  const groups = groupsByNode.get(node);
  if (groups === undefined) groupsByNode.set(node, [group]);
  else if (groups.length < receivingGroupsMax) groups.push(group);
}

interface LocalSelection {
  /** True if the request comes from another node. */
  readonly isFromOtherNode: boolean;
  readonly plain: boolean;
  readonly groups: readonly string[];
  /** The string that the group strategy `by-key` hashes to choose a member. */
  readonly key: string;
}

/**
 * Creates the target for a remote node. It includes a probe if the node's responders serve only some topics of their
 * pattern, unless the node must get the request anyway because it was chosen for a group.
 */
function toTarget(outlet: Outlet, responder: RemoteResponder, request: BusRequest): RequestTarget {
  const target: RequestTarget = {
    node: responder.node,
    sendRequest: (sink) => outlet.sendRequest(responder, request, sink),
  };
  if (!responder.isUnsure || request.groups.length > 0) return target;
  const probe = { ...request, value: null, headers: noHeaders, isProbe: true };
  return { ...target, sendProbe: (sink) => outlet.sendRequest(responder, probe, sink) };
}

/**
 * Checks whether a local group member can be chosen. While this node is stopping, it can only if no other node has a
 * member.
 */
function isCandidate(
  { options, isLeaving }: Responder,
  remote: readonly { readonly groups: readonly { readonly name: string }[] }[],
): boolean {
  if (!options.local || !isLeaving) return options.local;
  return !remote.some(({ groups }) => groups.some(({ name }) => name === options.group?.name));
}

function servesTopic({ options }: Responder, topic: string): boolean {
  return options.has?.(topic) ?? true;
}

function responderToCandidate(responder: Responder): Candidate {
  return {
    name: `${responder.id}#${responder.order}`,
    epoch: 0,
    order: responder.order,
    local: true,
    members: 1,
    inFlight: responder.inFlight,
    isFull: false,
  };
}

/** Runs several responders of this node, and merges their responses into one source. */
function mergeResponders(
  responders: readonly Responder[],
  event: SharedEvent,
  sink: ResponseSink,
  { topic, timeoutMs }: BusRequest,
): ResponseSource {
  let runningCount = responders.length;
  let lastError: ClusterError | undefined;
  let hasResponse = false;
  if (runningCount === 0) {
    sink.onEnd(new ClusterError('no-responders', `${topic} has no responder here any more`));
    return noResponses;
  }
  const uncreditedResponders: number[] = [];
  const sources = responders.map((responder, index) =>
    responder.handle(
      event,
      {
        onResponse: (value, headers) => {
          hasResponse = true;
          uncreditedResponders.push(index);
          sink.onResponse(value, headers);
        },
        onEnd: (error) => {
          lastError = error ?? lastError;
          runningCount -= 1;
          if (runningCount === 0) sink.onEnd(hasResponse ? undefined : lastError);
        },
      },
      timeoutMs,
    ),
  );
  return {
    // The requester grants credit for further responses as it reads them. Each unit goes to the responder of the oldest
    // response that has not been credited yet.
    request: (count) => {
      for (const index of uncreditedResponders.splice(0, count)) sources[index]?.request(1);
    },
    cancel: () => {
      for (const source of sources) source.cancel();
    },
  };
}

/** Adapts an `AbortSignal` to a `CancelToken`. However many requests share the signal, it gets one event listener. */
class AbortToken implements CancelToken {
  readonly #signal: AbortSignal;

  constructor(signal: AbortSignal) {
    this.#signal = signal;
  }

  get cancelled(): boolean {
    return this.#signal.aborted;
  }

  get reason(): unknown {
    return this.#signal.reason;
  }

  listen(handle: (reason: unknown) => void): Unlisten {
    const listener = new AbortListener(this.#signal);
    listener.start(handle);
    return () => listener.stop();
  }
}
