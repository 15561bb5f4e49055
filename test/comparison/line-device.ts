import type { Connection } from '../../src/io/transport/connections.ts';
import type { Site } from './site.ts';

export const linePort = 7000;

/** One line of JSON, in either direction. */
export type Line = Readonly<Record<string, unknown>>;

/** Calls `onLine` for each line of a connection, and returns the function that writes one. */
export function exchangeLines(
  connection: Connection,
  onLine: (line: Line) => void,
  onClosed: () => void,
): (line: Line) => void {
  let text = '';
  let isOpen = true;
  connection.listen({
    onBytes(bytes) {
      const lines = (text + Buffer.from(bytes).toString()).split('\n');
      text = lines.pop() ?? '';
      for (const line of lines) onLine(JSON.parse(line));
    },
    onDrain: () => undefined,
    onClosed() {
      isOpen = false;
      onClosed();
    },
  });
  return (line) => (isOpen ? connection.write(Buffer.from(`${JSON.stringify(line)}\n`)) : undefined);
}

/**
 * A device that exchanges lines of JSON over TCP, and reconnects by itself, each time to the next server. It says
 * `{ hello }` first. It sends a line with an `id` again after each reconnect, until it gets a line with that id as `ack`.
 */
export class LineDevice {
  readonly #site: Site;
  readonly #id: string;
  readonly #isWired: boolean;
  readonly #onCommand: (name: string, input: unknown) => Line;
  readonly #open = new Map<number, { readonly line: Line; readonly resolve: (ack: Line) => void }>();
  #connection: Connection | undefined;
  /** Set while the server has accepted the device. */
  #write: ((line: Line) => void) | undefined;
  #lastId = 0;
  #turn: number;
  #isOn = false;
  #reconnectsAtOnce = false;

  constructor(site: Site, id: string, isWired: boolean, onCommand: (name: string, input: unknown) => Line) {
    this.#site = site;
    this.#id = id;
    this.#isWired = isWired;
    this.#onCommand = onCommand;
    this.#turn = site.devices.push(this);
  }

  async switchOn(): Promise<void> {
    this.#isOn = true;
    void this.#stayConnected();
    await this.#whenConnected();
  }

  async switchOff(): Promise<void> {
    await this.#whenConnected();
    this.#isOn = false;
    this.#connection?.destroy();
  }

  reconnect(): void {
    if (this.#write === undefined || this.#isWired) return;
    this.#reconnectsAtOnce = true;
    this.#connection?.destroy();
  }

  send(content: Line): Promise<Line> {
    const line = { id: (this.#lastId += 1), ...content };
    return new Promise((resolve) => {
      this.#open.set(line.id, { line, resolve });
      this.#write?.(line);
    });
  }

  #whenConnected(): Promise<void> {
    return this.#site.until(() => this.#write !== undefined, this.#id);
  }

  async #stayConnected(): Promise<void> {
    const { servers, sim } = this.#site;
    while (this.#isOn) {
      const to = { host: servers[this.#turn++ % servers.length] ?? '', port: linePort };
      const [dialed] = await Promise.allSettled([
        sim.network.machine('clients').connections.dial(to, { timeoutMs: 1000 }),
      ]);
      if (dialed.status === 'fulfilled') await this.#talk(dialed.value);
      this.#write = undefined;
      await this.#site.sleep(this.#reconnectsAtOnce ? 100 : 1000);
      this.#reconnectsAtOnce = false;
    }
  }

  #talk(connection: Connection): Promise<void> {
    this.#connection = connection;
    return new Promise((resolve) => {
      const onLine = (line: Line): void => {
        const { ack, command, name, input } = line;
        if (command !== undefined) write({ reply: command, ...this.#onCommand(String(name), input) });
        this.#open.get(Number(ack))?.resolve(line);
        this.#open.delete(Number(ack));
        if (ack !== 0) return;
        this.#write = write;
        for (const open of this.#open.values()) write(open.line);
      };
      const write = exchangeLines(connection, onLine, resolve);
      write({ id: 0, hello: this.#id });
    });
  }
}
