import type { EventStream, StreamDefinition, StreamInfo, Streams } from './api.js';

/** Loads the module of streams when a program uses them for the first time: others do not pay for it. */
export class LazyStreams implements Streams {
  readonly #load: () => Promise<Streams>;

  constructor(load: () => Promise<Streams>) {
    this.#load = load;
  }

  async define(name: string, definition?: StreamDefinition): Promise<EventStream> {
    return (await this.#load()).define(name, definition);
  }

  async update(name: string, definition: StreamDefinition): Promise<EventStream> {
    return (await this.#load()).update(name, definition);
  }

  async open(name: string): Promise<EventStream> {
    return (await this.#load()).open(name);
  }

  async list(): Promise<readonly StreamInfo[]> {
    return (await this.#load()).list();
  }

  async publishAt(...event: Parameters<Streams['publishAt']>): Promise<void> {
    await (await this.#load()).publishAt(...event);
  }

  async remove(name: string): Promise<void> {
    await (await this.#load()).remove(name);
  }
}
