import { ClusterError } from '../../base/errors.ts';
import { withoutUndefined } from '../../base/option-checks.ts';
import { getOptions, putOptions, signOptions } from './method-options.ts';
import type { FeatureHost } from '../../host/feature.ts';
import { callWire, nodesOf } from '../../host/operations/call-nodes.ts';
import { checkUsable } from '../../host/running-node.ts';
import type { Files } from './api.ts';
import { type FilesCaller, callWithDeadline } from './files-caller.ts';
import { filesRef, type RunningFiles } from './files-ref.ts';
import { filesService, wires } from './wires.ts';

/** Creates `node.files`. It calls this node if it serves files, and another one otherwise. */
export function createFilesClient(node: FeatureHost): Files {
  const call: FilesCaller['call'] = async (wire, input, options) => {
    checkUsable(node);
    const nodes = nodesOf(node.rpc, filesService);
    // `details` distinguishes a cluster that cannot store files from one that is temporarily unavailable.
    if (nodes.length === 0) throw new ClusterError('unavailable', filesService.absent.text, { details: 'absent' });
    return callWire(node.rpc, wire, input, { ...options, ...(nodes.includes(node.name) && { node: node.name }) });
  };
  const caller = (signal?: AbortSignal): FilesCaller => ({ call, clock: node.parts.clock, signal });
  const load = async (): Promise<RunningFiles> => {
    checkUsable(node);
    return node.use(filesRef);
  };
  return {
    put: async (name, source, given) => {
      const options = putOptions.read('files.put', given);
      return (await load()).upload(caller(options.signal), name, source, options);
    },
    async *get(name, given) {
      const options = getOptions.read('files.get', given);
      yield* (await load()).download(caller(options.signal), name, options);
    },
    list: async (prefix) => callWithDeadline(caller(), wires.list, withoutUndefined({ prefix })),
    info: async (name) => callWithDeadline(caller(), wires.info, { name }),
    remove: (name) => call(wires.remove, { name }, { timeoutMs: 60_000 }),
    sign: async (name, options) =>
      callWithDeadline(caller(), wires.sign, { ...signOptions.read('files.sign', options), name }),
  };
}
