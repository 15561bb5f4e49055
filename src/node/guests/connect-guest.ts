/**
 * Connects a guest: a program, such as the command line, that uses the cluster through one node without becoming a
 * member. Each method of the guest is an RPC call to that node's built-in service, `guestContract`.
 */
import { GuestLinks } from '../../cluster/link/guest-links.ts';
import { guestNamePrefix } from '../../cluster/link/hello-message.ts';
import { capabilitiesOf, createOwnEngine } from '../../cluster/link/link-engine.ts';
import { resolveLinkOptions } from '../../cluster/link/link-options.ts';
import { traceCapability } from '../../cluster/rpc/call-metadata.ts';
import { retriedByCaller } from '../../cluster/rpc/machine/retry-policy.ts';
import { NodeRpc } from '../../cluster/rpc/node-rpc.ts';
import type { ServiceClient } from '../../cluster/rpc/service-types.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { ClusterError } from '../../base/errors.ts';
import { waitMaxMs } from '../../base/limits.ts';
import type { Project } from '../../base/project.ts';
import { labelCapability, type Link } from '../../cluster/link/api.ts';
import type { NodeEnvironment } from '../../host/environment.ts';
import { ForwardedItems } from '../../cluster/rpc/forwarded-items.ts';
import { guestContract, type GuestMethods } from './guest-contract.ts';
import { GuestContext } from '../../cluster/rpc/guest-context.ts';
import type {
  GuestCallOptions,
  GuestNode,
  GuestSendOptions,
  GuestSubscribeOptions,
} from '../../host/commands/guest-node.ts';
import { createGuestEnvironment } from '../guest-environment.ts';
import { findGuestProject, hasOtherProject } from '../node-project.ts';
import { createOptionSources } from '../node-environment.ts';
import type { Given } from '../../config/field.ts';
import { address as nodeAddress, duration, list, text as anyText } from '../../config/kinds.ts';
import { methodOptions, signal as anySignal } from '../../config/method-options.ts';
import { openUnlessAborted } from '../../base/abort-listener.ts';
import {
  guestCallOptions,
  guestSendOptions,
  guestSubscribeOptions,
  guestTapOptions,
} from '../../host/commands/guest-options.ts';
import { nodeFields } from '../options/node-fields.ts';
import { resolveNodeOptions } from '../options/node-options.ts';
import { local } from '../../cluster/membership/node-profiles.ts';
import { readUserName } from '../../io/nodejs/process-info.ts';

const guestFields = methodOptions({
  /** Addresses of nodes as `host:port`, tried in order. @defaultValue this project's nodes on ports 7700 to 7715 of 127.0.0.1 */
  addresses: list(nodeAddress(), { expected: "an array of strings, such as ['127.0.0.1:7700']" }),
  /** Skips nodes with another `label`, and accepts those of any project. @defaultValue any label */
  label: anyText(),
  /** The key of the cluster. Needed when its nodes have one. */
  key: nodeFields.shape.key,
  /** Additional keys that the node may use during a key rotation. */
  acceptedKeys: nodeFields.shape.acceptedKeys,
  /** For nodes with `tls`: PEM strings or paths. The certificate may have any name. @defaultValue no TLS */
  tls: nodeFields.shape.tls,
  /** Connection timeout for each address. 500ms to 10s is sensible. */
  timeoutMs: duration({ defaultValue: '2s', max: waitMaxMs, hasFractions: true }),
  /** Ends the wait for the connection with `cancelled`. It has no effect on an open connection. */
  signal: anySignal(),
});

/** Options of `connectGuest`. */
export interface GuestOptions extends Given<typeof guestFields> {}

/**
 * Connects to a running node as a guest. Rejects with `unavailable` and the addresses it tried, `unauthorized`, or
 * `invalid-options`.
 */
export async function connectGuest(options: GuestOptions = {}): Promise<GuestNode> {
  const { key, acceptedKeys, tls, signal } = guestFields.read('connectGuest', options);
  const resolved = resolveNodeOptions({ name: 'guest', key, acceptedKeys, tls }, createOptionSources());
  const environment = await createGuestEnvironment(resolved);
  const open = (): Promise<GuestNode> => connectGuestIn(environment, resolved.key, options, resolved.acceptedKeys);
  return openUnlessAborted(signal, open, (guest) => guest.stop());
}

/** Connects in a given environment, as the simulator does. */
export async function connectGuestIn(
  environment: NodeEnvironment,
  key: Uint8Array | undefined,
  options: GuestOptions,
  acceptedKeys: readonly Uint8Array[] = [],
): Promise<GuestNode> {
  const { clock, callClock = clock, random, secrets, connections, logger, metrics } = environment;
  const self = { name: `${guestNamePrefix}${random.below(0x1_0000_0000).toString(36)}`, epoch: clock.wallMs() };
  const { timeoutMs, label, addresses = local().seeds } = guestFields.read('connectGuest', options);
  const codec = createMsgpackCodec();
  const links = new GuestLinks(
    { self, clock, secrets, connections, logger, metrics },
    resolveLinkOptions({
      helloTimeoutMs: timeoutMs,
      keys: key === undefined ? [] : [key, ...acceptedKeys],
      capabilities: [...codec.capabilities, ...capabilitiesOf(createOwnEngine), traceCapability],
    }),
  );
  const link = await dialFirst(links, addresses, timeoutMs, { label, project: findGuestProject(environment, options) });
  // A guest has no membership and gets no service announcements. `GuestContext` stands in for both, with the connected
  // node as the only member, which is declared to serve `guestContract`.
  const context = new GuestContext(self, link.peer);
  context.addService(guestContract, 'node');
  const { membership, tables } = context;
  const rpc = new NodeRpc(
    { links, membership, tables, clock: callClock, random, codec, foreignCodecs: [codec], metrics, logger },
    { select: 'random' },
  );
  await rpc.start();
  return new AttachedGuest(link, rpc.client(guestContract), async () => {
    await rpc.stop();
    await links.stop(0);
  });
}

async function dialFirst(
  links: GuestLinks,
  addresses: readonly string[],
  timeoutMs: number,
  { label, project }: { readonly label: string | undefined; readonly project: Project },
): Promise<Link> {
  let otherProjectAt: string | undefined;
  let firstRefusal: ClusterError | undefined;
  let lastError: ClusterError | undefined;
  for (const address of addresses) {
    try {
      const link = await links.dial(address, timeoutMs);
      if (hasOtherProject(link.peer, project)) otherProjectAt = address;
      else if (!hasOtherLabel(link, label)) return link;
      link.close('left');
    } catch (cause) {
      lastError = ClusterError.from(cause, 'unavailable');
      // Another program may be using that port, so try the next addresses. A refusal is more informative than silence,
      // so it is the error to report.
      if (lastError.code !== 'unavailable') firstRefusal ??= lastError;
    }
  }
  await links.stop(0);
  if (firstRefusal !== undefined) throw firstRefusal;
  const tried = addresses.length > 2 ? `${addresses[0] ?? ''} to ${addresses.at(-1) ?? ''}` : addresses.join(', ');
  // With a single address the reason helps: an unknown host name is not a node that is down.
  const why = addresses.length === 1 ? (dialErrorHints[String(lastError?.details)] ?? '') : '';
  const text = explainNoNode(`${tried}${why}`, label, otherProjectAt);
  throw new ClusterError('unavailable', text, { cause: lastError });
}

function explainNoNode(tried: string, label: string | undefined, otherProjectAt: string | undefined): string {
  if (otherProjectAt !== undefined) {
    return `no node of this project answers at ${tried}; start one, or give the address of another project's node, as with --node ${otherProjectAt}`;
  }
  const node = label === undefined ? 'node' : `node with the label ${label}`;
  return `no ${node} answers at ${tried}; start one, or give the address of a running one`;
}

function hasOtherLabel({ peer }: Link, label: string | undefined): boolean {
  return label !== undefined && !peer.capabilities.has(`${labelCapability}${label}`);
}

/** Explanations by the kind of dial failure, which is in the error's `details`. */
const dialErrorHints: Readonly<Record<string, string>> = {
  refused: ' (nothing listens there)',
  silent: ' (no answer)',
  'no-node': ' (what listens there is not a scalebus node, or needs TLS)',
  reset: ' (what listens there is not a scalebus node, or one that is full, stops or needs another TLS certificate)',
  failed: ' (the host name is unknown, there is no route to it, or TLS has failed)',
};

class AttachedGuest implements GuestNode {
  readonly host: GuestNode['host'];
  readonly #client: ServiceClient<GuestMethods>;
  readonly #close: () => Promise<void>;
  #stopping: Promise<void> | undefined;

  constructor(link: Link, client: ServiceClient<GuestMethods>, close: () => Promise<void>) {
    const { name, epoch, address } = link.peer;
    this.host = { name, epoch, address };
    this.#client = client;
    this.#close = close;
  }

  members(): ReturnType<GuestNode['members']> {
    return this.#client.members();
  }

  subscribe(patterns: readonly string[], options?: GuestSubscribeOptions): ReturnType<GuestNode['subscribe']> {
    const { signal, ...interest } = guestSubscribeOptions.read('guest.subscribe', options);
    return untilAborted(this.#client.subscribe({ patterns, ...interest }, callOptions(signal)), signal);
  }

  async publish(topic: string, value: unknown, options?: GuestSendOptions): ReturnType<GuestNode['publish']> {
    const { signal, ...sent } = guestSendOptions.read('guest.publish', options);
    return this.#client.publish({ topic, value, ...sent }, callOptions(signal));
  }

  async request(topic: string, value: unknown, options?: GuestSendOptions): ReturnType<GuestNode['request']> {
    const { signal, ...sent } = guestSendOptions.read('guest.request', options);
    return this.#client.request({ topic, value, ...sent }, callOptions(signal, sent.timeoutMs));
  }

  requestMany(topic: string, value: unknown, options?: GuestSendOptions): ReturnType<GuestNode['requestMany']> {
    const { signal, ...sent } = guestSendOptions.read('guest.requestMany', options);
    return this.#client.requestMany({ topic, value, ...sent }, callOptions(signal, sent.timeoutMs));
  }

  async invoke(service: string, method: string, input: unknown, options?: GuestCallOptions): Promise<unknown> {
    const { signal, ...sent } = guestCallOptions.read('guest.invoke', options);
    // `retriedByCaller` marks a call that the caller retries itself, so that the guest and the node make only one
    // attempt.
    const isRetried = options?.[retriedByCaller];
    return this.#client.invoke(
      { service, method, input, user: readUserName(), ...sent, ...(isRetried && { isRetried: true }) },
      { ...callOptions(signal, sent.timeoutMs), [retriedByCaller]: isRetried },
    );
  }

  invokeStream(service: string, method: string, input: unknown, options?: GuestCallOptions): AsyncIterable<unknown> {
    const { signal, ...sent } = guestCallOptions.read('guest.invokeStream', options);
    return this.#client.invokeStream({ service, method, input, user: readUserName(), ...sent }, callOptions(signal));
  }

  instances(service?: string): ReturnType<GuestNode['instances']> {
    return this.#client.instances(service === undefined ? {} : { service });
  }

  explain(topic: string): ReturnType<GuestNode['explain']> {
    return this.#client.explain({ topic });
  }

  tap(pattern: string, options?: Given<typeof guestTapOptions>): ReturnType<GuestNode['tap']> {
    const { sample, signal } = guestTapOptions.read('guest.tap', options);
    return untilAborted(this.#client.tap({ pattern, sample }, callOptions(signal)), signal);
  }

  stats(): ReturnType<GuestNode['stats']> {
    return this.#client.stats();
  }

  stop(): Promise<void> {
    this.#stopping ??= this.#close();
    return this.#stopping;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.stop();
  }
}

/** The guest waits slightly longer than the node, so that it gets the node's response, which says what happened. */
function callOptions(signal?: AbortSignal, timeoutMs?: number): { signal?: AbortSignal; timeoutMs?: number } {
  return { ...(signal && { signal }), ...(timeoutMs !== undefined && { timeoutMs: timeoutMs + 500 }) };
}

/** Yields the items until the signal aborts. An abort by the reader ends the iteration normally, without an error. */
function untilAborted<T>(items: AsyncIterable<T>, signal: AbortSignal | undefined): AsyncIterable<T> {
  return new ForwardedItems(items, { map: (item) => item, isEnd: () => signal?.aborted === true });
}
