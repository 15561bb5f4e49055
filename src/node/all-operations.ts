import type { FeatureEntry } from '../host/operations/operation.ts';
import { features } from './features.ts';
import { operations } from './operations.ts';

/** The operations and commands of the node and of all features. Only consoles and the command line load them. */
export async function loadOperations(): Promise<readonly FeatureEntry[]> {
  const modules = await Promise.all(features.map(async (feature) => feature.operations?.()));
  return [...operations, ...modules.flatMap((one) => one?.operations ?? [])];
}
