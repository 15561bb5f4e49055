import type { EngineFactory } from '../../cluster/link/link-engine.ts';
import { rsocketJsEngines } from '../../cluster/link/rsocket-js-engine.ts';
import { loadRsocketJs } from '../../cluster/link/rsocket-js-module.ts';
import type { Given, Resolved } from '../../config/field.ts';
import { read } from '../../config/read.ts';
import { ClusterError } from '../../base/errors.ts';
import { type ResolvedEdgeOptions, resolveEdge } from '../../features/edge/options.ts';
import { dataKeyTrait, listSetupTraits } from '../../host/member-traits.ts';
import { hasDataOption } from '../../host/replication-factor.ts';
import { durableTraitFor040 } from '../../host/upgrade-from-0.4.ts';
import { countVoters, type ResolvedRegistryOptions, resolveRegistry } from '../../state/registry/options.ts';
import type { coreFields } from './core-fields.ts';
import { type OptionSources, resolveCoreOptions, type ResolvedCoreOptions } from './core-options.ts';
import { nodeFields } from './node-fields.ts';

/** Options of `createNode`. All are optional: the processes of one project on one machine find each other without any. */
export interface NodeOptions extends Given<typeof nodeFields> {}

type ReadOptions = Resolved<typeof nodeFields>;

/** The RSocket implementation of a node's links. */
export type EngineName = ReadOptions['engine'];

/** The name of an option that only a node with features has. */
type FeatureOption = Exclude<keyof ReadOptions, keyof Resolved<typeof coreFields>>;

/** The options after all checks, with all defaults. */
export interface ResolvedNodeOptions
  extends ResolvedCoreOptions, Pick<ReadOptions, Exclude<FeatureOption, 'data' | 'edge' | 'registry'>> {
  readonly edge: ResolvedEdgeOptions | undefined;
  readonly registry: ResolvedRegistryOptions;
}

/**
 * Validates the options and fills in the defaults. Throws `invalid-options` or `insecure-address`, naming the option
 * and the expected value.
 */
export function resolveNodeOptions(options: NodeOptions, sources: OptionSources): ResolvedNodeOptions {
  const validated = read(nodeFields, options, { ownerName: 'createNode' });
  checkStorageOptions(validated);
  const core = resolveCoreOptions(validated, sources);
  const registry = resolveRegistry(validated.registry);
  const hasData = hasDataOption(validated);
  return {
    ...core,
    edge: validated.edge && resolveEdge(validated.edge, core.name, sources),
    registry,
    traits: [
      ...listSetupTraits(hasData, countVoters(registry)),
      ...(hasData ? [durableTraitFor040] : []),
      ...(core.dataKeys.length > 0 ? [dataKeyTrait] : []),
    ],
    ...(validated.engine === 'rsocket-js' && { loadEngine }),
  };
}

async function loadEngine(): Promise<EngineFactory> {
  return rsocketJsEngines(await loadRsocketJs());
}

function checkStorageOptions({ data, storage, copies, history }: ReadOptions): void {
  if (data !== undefined && storage !== undefined) {
    throw new ClusterError('invalid-options', 'data and storage are mutually exclusive: set only one of them');
  }
  const hasDisk = data !== undefined || storage !== undefined;
  if (copies !== undefined && !hasDisk) {
    throw new ClusterError('invalid-options', 'option copies needs the option data: replicas are kept on disk');
  }
  if (history && !hasDisk) {
    throw new ClusterError('invalid-options', 'option history needs the option data: readings are kept on disk');
  }
}
