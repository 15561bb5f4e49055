/**
 * Validates resource documents before `ResourceEditor` commits them, so that an invalid one is never stored. Each
 * document is checked by its *kind*, the code that would run it. A program can define kinds of its own, so the check
 * runs on a node that the document selects, if one responds.
 */
import { withYaml } from '../../config/yaml.ts';
import type { Clock } from '../../base/clock.ts';
import { ClusterError } from '../../base/errors.ts';
import { Listeners } from '../../base/listeners.ts';
import type { Logger } from '../../base/logger.ts';
import { finishWithPauses, type Sliced } from '../../base/time/slices.ts';
import { createYield } from '../../base/time/turns.ts';
import { endsInTime, waitUntil } from '../../base/time/waiting.ts';
import type { ResourceDocument, ResourceKind } from '../../host/resource-kind.ts';
import { verdictFor040 } from '../../host/upgrade-from-0.4.ts';
import { kindCallMs } from './local-resource.ts';
import { type DocumentError, locateError, openInSlices } from './api/open-document.ts';
import { isSelected, kindOf, type SelectableNode, sourceOf, type StoredResource } from './stored-resource.ts';

/** The result of a kind's check of one document. */
export interface Verdict {
  readonly id: string;
  readonly faults: readonly DocumentError[];
  readonly needs: readonly string[];
}

export interface CheckerDeps {
  readonly self: SelectableNode;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly findKind: (id: string) => ResourceKind | undefined;
  readonly kindNames: () => readonly string[];
  /** The other nodes that appear to be alive. */
  readonly others: () => readonly SelectableNode[];
  /** Calls `checkHere` on another node. */
  readonly requestCheck: (
    node: string,
    resources: readonly StoredResource[],
    timeoutMs: number,
  ) => Promise<readonly Verdict[]>;
}

/** State shared by the checks of one batch of documents. */
interface CheckBatch {
  readonly pause: () => Promise<void>;
  /**
   * The id of the document that made each claim. A claim is a value that only one document may have, such as
   * `port: 1883`.
   */
  readonly claimed: Map<string, string>;
}

/** Checks the documents whose kind exists on this node, and skips the others. */
export async function checkHere(deps: CheckerDeps, resources: readonly StoredResource[]): Promise<Verdict[]> {
  const verdicts: Verdict[] = [];
  const batch: CheckBatch = { pause: createYield(deps.clock), claimed: new Map() };
  for (const resource of resources) {
    const kind = deps.findKind(resource.id);
    if (kind === undefined) continue;
    verdicts.push(await withYaml(deps.clock, sourceOf(resource), () => checkOne(deps, kind, resource, batch)));
    await batch.pause();
  }
  return verdicts;
}

async function checkOne(
  { clock }: CheckerDeps,
  kind: ResourceKind,
  resource: StoredResource,
  { pause, claimed }: CheckBatch,
): Promise<Verdict> {
  const { id } = resource;
  try {
    const document = await finishWithPauses(openInSlices(resource), pause);
    await pause();
    const isDone = await endsInTime(clock, kindCallMs, Promise.resolve(kind.check(document)));
    if (!isDone) throw new ClusterError('deadline-exceeded', `the check took more than ${kindCallMs} ms`);
    addClaims(claimed, id, document, kind.claims?.(document) ?? []);
    return { id, faults: [], needs: kind.needs?.(document) ?? [], ...verdictFor040 };
  } catch (error) {
    await pause();
    return { id, faults: locateError(sourceOf(resource), error), needs: [] };
  }
}

/**
 * Records a document's claims, and throws if another document in the batch has made one of them. A kind's `check`
 * cannot detect that, because it knows only what is running.
 */
function addClaims(
  claimed: CheckBatch['claimed'],
  id: string,
  { tenant }: ResourceDocument,
  claims: readonly string[],
): void {
  for (const claim of claims) {
    const key = `${kindOf(id)}/${tenant ?? ''}/${claim}`;
    const other = claimed.get(key) ?? id;
    if (other !== id) throw new ClusterError('invalid-options', `${claim} is in ${other} too: change one of the two`);
    claimed.set(key, id);
  }
}

/**
 * Has each document checked by one node that it selects, because schemas, rule steps and kinds may exist only there.
 * This node checks the documents for which no selected node responds.
 */
export async function checkInCluster(
  deps: CheckerDeps,
  resources: readonly StoredResource[],
): Promise<ReadonlyMap<string, Verdict>> {
  const { self, clock, logger } = deps;
  const unchecked = new Map(resources.map((resource) => [resource.id, resource]));
  const verdicts = new Map<string, Verdict>();
  const uncheckedAt = (node: SelectableNode): StoredResource[] =>
    [...unchecked.values()].filter((one) => isSelected(one, node));
  const recordVerdicts = (response: readonly Verdict[]): void => {
    for (const verdict of response) if (unchecked.delete(verdict.id)) verdicts.set(verdict.id, verdict);
  };
  recordVerdicts(await checkHere(deps, uncheckedAt(self)));
  const pendingNodes = new Set(deps.others().filter((node) => uncheckedAt(node).length > 0));
  const responses = new Listeners<void>();
  // One second, plus 2 ms for each document.
  const waitMs = 1000 + 2 * unchecked.size;
  for (const node of pendingNodes) {
    void deps
      .requestCheck(node.name, uncheckedAt(node), waitMs)
      .then(recordVerdicts, (error: unknown) =>
        logger.debug('a node did not check documents', { node: node.name, error }),
      )
      .finally(() => {
        pendingNodes.delete(node);
        responses.tell();
      });
  }
  await waitUntil(
    clock,
    waitMs,
    () => unchecked.size === 0 || pendingNodes.size === 0,
    (check) => responses.add(check),
  );
  recordVerdicts(await checkHere(deps, [...unchecked.values()]));
  const pause = createYield(clock);
  for (const resource of unchecked.values()) {
    const errors = await withYaml(clock, sourceOf(resource), () =>
      finishWithPauses(checkWithoutKind(deps, resource), pause),
    );
    recordVerdicts([{ id: resource.id, needs: [], faults: errors }]);
    await pause();
  }
  return verdicts;
}

/**
 * Checks a document whose kind no node has. Only a config is valid then, because it may be stored before a program
 * watches it.
 */
function* checkWithoutKind({ kindNames }: CheckerDeps, resource: StoredResource): Sliced<readonly DocumentError[]> {
  const kind = kindOf(resource.id);
  const problem =
    kind === 'config'
      ? findConfigError((yield* openInSlices(resource)).fields)
      : `kind: no selected node has the kind ${kind}; this node has ${kindNames().join(', ')}`;
  return problem === undefined ? [] : locateError(sourceOf(resource), problem);
}

/** Returns an error message unless `value` is the config's only field. */
export function findConfigError(fields: object): string | undefined {
  const other = Object.keys(fields).find((name) => name !== 'value');
  if (other !== undefined) return `${other}: write the settings of a config below the field "value"`;
  return 'value' in fields ? undefined : 'a config needs the field "value"';
}
