import { dirname, resolve } from 'node:path';
import { createMsgpackCodec } from '../../../io/codec/msgpack-codec.ts';
import type { RuleHost } from '../state/rule-host.ts';
import type { Codec } from '../../../io/codec/api.ts';
import { readHeapLimit } from '../../../io/nodejs/read-heap.ts';
import { WatchedFiles } from '../../../io/nodejs/watched-files.ts';
import type { HostParts } from '../../../host/host-parts.ts';
import { readTable } from './rule-tables.ts';

let codec: Codec | undefined;

/**
 * Creates a `RuleHost`, through which rules get a codec, CSV tables and shared maps, without a cluster.
 * `scalebus rule try` uses it as it is, and a node adds its own services. Table paths are relative to the rule file,
 * and tables are reloaded when they change. Shared maps are empty.
 */
export function createLocalHost(parts: Pick<HostParts, 'clock' | 'logger'>): RuleHost {
  return {
    codec: (codec ??= createMsgpackCodec({ codeGeneration: false })),
    heapLimitBytes: readHeapLimit(),
    openMap: async () => ({ get: () => undefined, close: () => undefined }),
    openTable: async (name, ruleFile, onChange, keyName) => {
      const files = new WatchedFiles(parts);
      let rows: ReadonlyMap<string, unknown> = new Map();
      let isOpen = false;
      await files.watch([resolve(dirname(ruleFile), name)], (text) => {
        rows = readTable(text, keyName);
        if (isOpen) onChange();
      });
      isOpen = true;
      return { rows: () => rows, close: () => files.stop() };
    },
  };
}
