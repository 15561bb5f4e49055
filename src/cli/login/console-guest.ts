import { base64ToBytes } from '../../base/base64.ts';
import { readField } from '../../base/errors.ts';
import { toJson } from '../../base/plain-json.ts';
import type { GuestCallOptions, GuestNode } from '../../host/commands/guest-node.ts';
import type { Terminal } from '../../host/commands/terminal.ts';
import { createMsgpackCodec } from '../../io/codec/msgpack-codec.ts';
import { guestContract } from '../../node/guests/guest-contract.ts';
import { openClient } from './console-client.ts';
import type { Login } from './saved-login.ts';

/**
 * Lets commands run with a login instead of the cluster key. Commands are written against a *guest*, a client that
 * normally connects directly to a node without joining the cluster. This one sends each call over HTTP to the
 * *console*, the node's web server, which checks the permission and relays it. Inputs and results travel as MessagePack
 * in base64.
 */
export function connectConsole(
  login: Login,
  terminal: Pick<Terminal, 'env' | 'signal'>,
  defaultTimeoutMs: number,
): Promise<GuestNode>;
export async function connectConsole(
  login: Login,
  terminal: Pick<Terminal, 'env' | 'signal'>,
  defaultTimeoutMs: number,
): Promise<object> {
  const client = openClient(login, terminal);
  const codec = createMsgpackCodec({ codeGeneration: false, compiledShapes: false });
  const decode = (response: unknown): unknown => codec.decode(base64ToBytes(String(readField(response, 'base64'))));
  const toCall = (service: string, method: string, input: unknown): object => ({
    service,
    method,
    // `toJson` writes bytes as `{ base64 }`.
    input: readField(JSON.parse(toJson(codec.encode(input))), 'base64'),
  });
  const invoke = async (
    service: string,
    method: string,
    input: unknown,
    options: GuestCallOptions = {},
  ): Promise<unknown> => {
    const { node, timeoutMs = defaultTimeoutMs } = options;
    return decode(await client.request('relay', { ...toCall(service, method, input), node, timeoutMs }, timeoutMs));
  };
  async function* relayStream(call: object, signal?: AbortSignal): AsyncIterable<unknown> {
    for await (const item of client.items('relay', { ...call, isStream: true }, signal)) yield decode(item);
  }
  const guestServiceName = guestContract.name;
  // Behind a load balancer the next request may reach another node, so later calls name this node explicitly.
  const { node } =
    (await client.request<{ readonly node: string } | null>('session', undefined, defaultTimeoutMs)) ?? {};
  // Calls the built-in service that serves guests, on the node behind the console (the guest's host).
  const callHost = (method: string, input?: unknown, waitMs = defaultTimeoutMs): Promise<unknown> =>
    invoke(guestServiceName, method, input, { ...(node !== undefined && { node }), timeoutMs: waitMs });
  const followHost = (method: string, input: unknown, signal?: AbortSignal): AsyncIterable<unknown> =>
    relayStream({ ...toCall(guestServiceName, method, input), node }, signal);
  return {
    host: await callHost('host'),
    members: () => callHost('members'),
    instances: (service) => callHost('instances', { service }),
    explain: (topic) => callHost('explain', { topic }),
    stats: () => callHost('stats'),
    publish: (topic, value, options) => callHost('publish', { topic, value, ...options }),
    // The call gets 500 ms more than the request, so that the request's own timeout error arrives first.
    request: (topic, value, options) =>
      callHost('request', { topic, value, ...options }, (options?.timeoutMs ?? defaultTimeoutMs) + 500),
    requestMany: (topic, value, options) => followHost('requestMany', { topic, value, ...options }),
    subscribe: (patterns, { group, signal } = {}) => followHost('subscribe', { patterns, group }, signal),
    tap: (pattern, { sample = 1, signal } = {}) => followHost('tap', { pattern, sample }, signal),
    invoke,
    invokeStream: (service, method, input, options) => relayStream({ ...toCall(service, method, input), ...options }),
    stop: async () => client.stop(),
    [Symbol.asyncDispose]: async () => client.stop(),
  } satisfies Untyped<GuestNode>;
}

/**
 * A guest with unchecked result types. Like a guest on the cluster port, it trusts the node's responses to have the
 * types of its methods.
 */
type Untyped<Guest> = {
  readonly [Name in keyof Guest]: Guest[Name] extends (...input: infer Input) => unknown
    ? (...input: Input) => unknown
    : unknown;
};
