import { readField } from '../../core/errors.js';
import { checkFunction, optionError } from '../../core/option-checks.js';
import type { BridgeEnd } from './api/bridge.js';
import type { Bridges } from './api.js';
import type { RuleFunctions } from '../rules/api.js';
import type { Secrets } from '../../core/secrets.js';
import type { NodeStreams } from '../../state/streams/node-streams.js';
import type { ClusterNode } from '../../node/cluster-node.js';
import { checkRunning } from '../../host/running-node.js';
import type { NodeBridges } from './node-bridges.js';

/** Loads the module of bridges by its first use. */
export class LazyBridges implements Bridges {
  readonly #ends = new Map<string, BridgeEnd>();
  #loaded: NodeBridges | undefined;
  readonly load: () => Promise<NodeBridges>;

  readonly stop: Bridges['stop'] = async (name) => (await this.load()).stop(name);
  readonly send: Bridges['send'] = async (name, topic, value, options = {}) =>
    (await this.load()).send(name, { topic, value, options });
  readonly list: Bridges['list'] = async (page) => (await this.load()).peers.list(page);
  readonly info: Bridges['info'] = async (name) => (await this.load()).peers.info(name);
  readonly pause: Bridges['pause'] = async (name) => void (await (await this.load()).peers.command(name, 'pause'));
  readonly resume: Bridges['resume'] = async (name) => void (await (await this.load()).peers.command(name, 'resume'));
  readonly replay: Bridges['replay'] = async (name) => (await this.load()).peers.command(name, 'replay');

  constructor(
    node: ClusterNode,
    {
      modules,
      secrets,
    }: { readonly modules?: { readonly NodeBridges: typeof NodeBridges }; readonly secrets: Secrets },
    loadStreams: () => Promise<NodeStreams>,
    functions: RuleFunctions = {},
  ) {
    let loading: Promise<NodeBridges> | undefined;
    const create = async (): Promise<NodeBridges> => {
      const loaded = modules ?? (await import('./node-bridges.js'));
      this.#loaded = new loaded.NodeBridges({
        node,
        streams: await loadStreams(),
        secrets,
        functions,
        ends: this.#ends,
      });
      return this.#loaded;
    };
    this.load = () => {
      if (loading === undefined) checkRunning(node);
      return (loading ??= create());
    };
  }

  async start(name: string, fields: Readonly<Record<string, unknown>>): Promise<void> {
    const bridges = await this.load();
    await bridges.run(await bridges.read({ name, fields }, false));
  }

  async stopAll(): Promise<void> {
    await this.#loaded?.stopAll();
  }

  defineEnd(type: string, end: BridgeEnd): void {
    if (!/^[a-z][a-z\d-]*$/.test(type)) {
      throw optionError('the type of an end', 'give small letters, digits and "-"', type);
    }
    checkFunction(`configure of the end ${type}`, readField(end, 'configure'));
    this.#ends.set(type, end);
  }
}
