/** Sends values through each way that a node offers, within one node or between two. */
import assert from 'node:assert/strict';
import { from } from 'rxjs';
import { must } from '../../src/base/assert.ts';
import { after as later } from '../../src/base/clock.ts';
import {
  call,
  channel,
  ClusterError,
  type ClusterNode,
  defineService,
  type NodeOptions,
  oneWay,
  type ServiceClient,
  stream,
} from '../../src/index.ts';
import { SimCluster } from '../../src/testing/sim-cluster.ts';

export type Handler = (input: unknown) => unknown;
export type Handlers = Partial<Record<keyof typeof methods, (input: never) => unknown>>;
export type Send = (input: unknown) => Promise<unknown>;

/** Lets `handle` run on the server, and returns how the caller reaches it. `name` is new each time. */
type Kind = (handle: Handler, name: string) => Send | Promise<Send>;

export const methods = {
  one: call<unknown, unknown>(),
  note: oneWay<unknown>(),
  many: stream<unknown>(),
  both: channel(),
};
export const unused = (): never => assert.fail('this method is not called');

export async function collect<Item>(items: AsyncIterable<Item>): Promise<Item[]> {
  const all: Item[] = [];
  for await (const item of items) all.push(item);
  return all;
}

/** A cause that is no error does not travel. */
export function toFields(error: unknown): unknown {
  if (!(error instanceof ClusterError)) return error;
  const { code, message, details, node, ran, cause } = error;
  // Only the text of an error from another node must name that node.
  const text = message.replace(/ \(at \S+\)$/, '');
  return {
    code,
    message: text,
    details,
    node,
    ran,
    cause: cause instanceof Error ? [cause.name, cause.message] : undefined,
  };
}

/** The handlers always run on the node `server`. The caller is that node, or another one. */
export class Place {
  readonly cluster = new SimCluster(1, ['server', 'caller']);
  readonly #callerName: string;
  #names = 0;

  constructor(callerName: string) {
    this.#callerName = callerName;
  }

  get server(): ClusterNode {
    return this.cluster.node('server');
  }

  get caller(): ClusterNode {
    return this.cluster.node(this.#callerName);
  }

  async start(options: NodeOptions = {}, callerOptions: NodeOptions = {}): Promise<this> {
    await this.cluster.settle(this.cluster.start('server', { data: 'data', registry: true, ...options }));
    if (this.#callerName === 'caller') await this.cluster.settle(this.cluster.start('caller', callerOptions));
    return this;
  }

  get lastName(): string {
    return `n${this.#names}`;
  }

  createName(): string {
    this.#names += 1;
    return this.lastName;
  }

  async serve(handlers: Handlers): Promise<ServiceClient<typeof methods>> {
    const client = this.#register(handlers);
    await this.cluster.pass(500);
    return client;
  }

  #register(handlers: Handlers): ServiceClient<typeof methods> {
    const contract = defineService(this.createName(), { version: '1.0.0', methods });
    this.server.rpc.register(
      contract,
      Object.assign({ one: unused, note: unused, many: unused, both: unused }, handlers),
    );
    return this.caller.rpc.client(contract);
  }

  async open(kind: string, handle: Handler): Promise<Send> {
    const send = await this.cluster.settle(Promise.resolve(must(this.#kinds[kind], kind)(handle, this.createName())));
    await this.cluster.pass(500);
    return send;
  }

  /** The outcome of each input: the answer, or the fields of the error. */
  async run(kind: string, handle: Handler, inputs: readonly unknown[]): Promise<unknown[]> {
    const send = await this.open(kind, handle);
    const outcomes: unknown[] = [];
    for (const input of inputs) outcomes.push(await this.cluster.settle(send(input).catch(toFields)));
    return outcomes;
  }

  readonly #kinds: Record<string, Kind> = {
    call: (one) => this.#register({ one }).one,
    'streaming call': (handle) => {
      const client = this.#register({ many: (input) => [handle(input)] });
      return async (input) => (await collect(client.many(input)))[0];
    },
    channel: (handle) => {
      const client = this.#register({
        async *both(inputs: AsyncIterable<unknown>) {
          for await (const input of inputs) yield handle(input);
        },
      });
      return async (input) => (await collect(client.both([input])))[0];
    },
    request: (handle, name) => {
      this.server.bus.respond(`/${name}`, ({ value }) => handle(value));
      return async (input) => (await this.caller.bus.request(`/${name}`, input)).value;
    },
    object: async (handle, name) => {
      const type = await this.server.objects.define(name, {
        state: { last: undefined as unknown },
        methods: { run: (object, input: unknown) => (object.state.last = handle(input)) },
      });
      return (input) => this.caller.objects.get(type, 'x').run(input);
    },
    'one-way call': (handle) => withoutAnswer(handle, (note) => this.#register({ note }).note),
    event: (handle, name) =>
      withoutAnswer(handle, (take) => {
        this.server.bus.subscribe(`/${name}`, ({ value }) => take(value));
        return async (input) => this.caller.bus.publish(`/${name}`, input);
      }),
    'confirmed event': (handle, name) =>
      withoutAnswer(handle, (take) => {
        this.server.bus.subscribe(`/${name}`, ({ value }) => take(value));
        return async (input) => this.caller.bus.publishConfirmed(`/${name}`, input);
      }),
    consumer: (handle, name) =>
      withoutAnswer(handle, async (take) => {
        (await this.server.streams.define(name)).consumer('all').handle(({ value }) => take(value));
        const stored = await this.caller.streams.define(name);
        return (input) => stored.append(input);
      }),
    'stored stream': async (handle, name) => {
      await this.server.streams.define(name);
      const stored = await this.caller.streams.define(name);
      const values = from(stored.read());
      return async (input) => {
        await stored.append(input);
        let last: unknown;
        const subscription = values.subscribe(({ value }) => (last = value));
        await new Promise<void>((resolve) => this.#after(200, resolve));
        subscription.unsubscribe();
        return handle(last);
      };
    },
    job: async (handle, name) => {
      await this.server.jobs.define(name, { retry: { attempts: 1 } }, ({ input }) => handle(input));
      return async (input) => {
        const id = this.createName();
        await this.caller.jobs.start(name, { id, input });
        const { result, error } = await this.caller.jobs.wait(name, id);
        return error ?? result;
      };
    },
    'shared queue': async (handle, name) => {
      await this.server.shared.join();
      return async (input) => {
        await this.caller.shared.queue(name).push(input);
        return handle(await this.server.shared.queue(name).take());
      };
    },
    'shared map': async (handle, name) => {
      await this.server.shared.join();
      return async (input) => {
        await this.caller.shared.map(name).set('key', input);
        return handle(await this.server.shared.map(name).get('key'));
      };
    },
  };

  #after(ms: number, run: () => void): void {
    const { simulator } = this.cluster;
    simulator.setTimer(later(simulator.now(), ms), run);
  }
}

/** For a kind whose caller hears nothing: the outcome is what the handler returns. */
async function withoutAnswer(handle: Handler, open: (take: Handler) => Send | Promise<Send>): Promise<Send> {
  let tell: Handler = unused;
  const send = await open((input) => tell(handle(input)));
  return (input) =>
    new Promise((resolve, reject) => {
      tell = resolve;
      send(input).catch(reject);
    });
}
