/** A log of scalebus, through the public surface. */
import { pathToFileURL } from 'node:url';
import type { LogSide } from '../contender.ts';
import { packageEntry } from '../harness/paths.ts';

interface Batch {
  readonly kind: 'records' | 'gap';
}
interface Log {
  readonly end: number;
  append(record: { readonly topic: string; readonly value: Uint8Array }): number;
  stored(): Promise<void>;
  read(from: number): { next(maxBytes: number): Promise<readonly Batch[]>; close(): void };
}
interface Cursor {
  readonly bytes: Uint8Array;
  readonly valueStart: number;
  readonly valueEnd: number;
  open(batch: Batch): void;
  move(): boolean;
}
interface Node {
  readonly parts: {
    readonly storage?: { readonly logs: { open(name: string, options: object): Promise<Log> } };
  };
  start(): Promise<void>;
  stop(): Promise<void>;
}
interface Surface {
  readonly createNode: (options: object) => Node;
  readonly RecordCursor: new () => Cursor;
}

const topic = '/device/pump/dev-1/telemetry';
/** What a reader asks for at once. */
const creditBytes = 2 ** 20;

/** `synced` is the default; `written` survives the process. */
export const log: LogSide = {
  async open({ folder, isSynced }) {
    const { createNode, RecordCursor } = (await import(pathToFileURL(packageEntry).href)) as Surface;
    const node = createNode({ name: 'log', host: '127.0.0.1', port: 0, seeds: [], data: folder });
    await node.start();
    const opened = await node.parts.storage?.logs.open('bench', { durability: isSynced ? 'synced' : 'written' });
    if (opened === undefined) throw new Error('the node has no storage');
    return {
      append(values) {
        for (const value of values) opened.append({ topic, value });
        return opened.stored();
      },
      async read(count, onValue) {
        const reader = opened.read(1);
        const cursor = new RecordCursor();
        for (let left = count; left > 0;) {
          for (const batch of await reader.next(creditBytes)) {
            if (batch.kind === 'gap') throw new Error('a gap in the log');
            cursor.open(batch);
            for (; left > 0 && cursor.move(); left -= 1) onValue(cursor.bytes, cursor.valueStart, cursor.valueEnd);
          }
        }
        reader.close();
      },
      stop: async () => node.stop(),
    };
  },
};
