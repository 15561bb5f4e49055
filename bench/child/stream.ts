/** The two processes of the stream benches. */
import type { Actor, Roles } from '../harness/agent.ts';
import { pause, until } from '../harness/clock.ts';
import { loadContender } from '../harness/load.ts';
import type { Setup, StreamClient } from '../contender.ts';
import { isSame, makePool } from '../payload.ts';

/** Options of both roles. */
export interface StreamOptions {
  readonly module: string;
  readonly setup: Setup;
}

/** What a consumer took in the measured span; `wrong` and `failure` are of the whole stream. */
export interface StreamResult {
  readonly items: number;
  readonly seconds: number;
  readonly wrong: number;
  readonly failure: string | undefined;
}

const checkEvery = 64;

/** `server` offers items for ever, `client` takes them. */
export const roles: Roles = {
  server: async ({ module, setup }: StreamOptions): Promise<Actor> => {
    const { stream, bytesAs } = await loadContender(module);
    if (stream === undefined) throw new Error(`${module} serves no streams`);
    const { address, stop } = await stream.serve(setup, makePool(setup.payload, bytesAs ?? 'bytes'));
    return { info: address, verbs: { rss }, stop };
  },

  client: async ({ module, setup }: StreamOptions): Promise<Actor> => {
    const { stream, bytesAs } = await loadContender(module);
    if (stream === undefined) throw new Error(`${module} takes no streams`);
    const client = await stream.connect(setup);
    const pool = makePool(setup.payload, bytesAs ?? 'bytes');
    let consumer: Consumer | undefined;
    return {
      verbs: {
        rss,
        open: async () => {
          consumer = new Consumer(client, pool);
          await consumer.begun();
        },
        finish: async ({ seconds }: { readonly seconds: number }) => {
          if (consumer === undefined) throw new Error('no stream is open');
          return consumer.finish(seconds);
        },
        stall: async () => {
          if (!isSame(pool[0], await client.stall())) throw new Error('the first item is not what was sent');
        },
      },
      stop: async () => client.stop(),
    };
  },
};

function rss(): number {
  return process.memoryUsage.rss();
}

/** Takes the items of one stream, compares one in 64, and says how many came in a span. */
class Consumer {
  readonly #stop: () => void;
  #items = 0;
  #wrong = 0;
  #failure: string | undefined;

  constructor(client: StreamClient, pool: readonly unknown[]) {
    this.#stop = client.consume(
      (value) => {
        if (this.#items % checkEvery === 0 && !isSame(pool[this.#items % pool.length], value)) this.#wrong += 1;
        this.#items += 1;
      },
      (cause) => {
        this.#failure ??= cause instanceof Error ? cause.message : String(cause);
      },
    );
  }

  async begun(): Promise<void> {
    await until('the first item', () => this.#items > 0 || this.#failure !== undefined);
  }

  /** Counts for the given time, then ends the stream. */
  async finish(seconds: number): Promise<StreamResult> {
    const startedAt = performance.now();
    const before = this.#items;
    await pause(seconds * 1000);
    const items = this.#items - before;
    const spent = (performance.now() - startedAt) / 1000;
    this.#stop();
    return { items, seconds: spent, wrong: this.#wrong, failure: this.#failure };
  }
}
