import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import { ClusterError, readField } from '../../base/errors.ts';
import { onAbort } from '../../base/abort-listener.ts';
import { isRecord } from '../../config/field-errors.ts';
import type { Given } from '../../config/field.ts';
import { boolean, callback, code, count, either, list, map, text } from '../../config/kinds.ts';
import { methodOptions, readArgument, signal } from '../../config/method-options.ts';
import { decodeTextFile } from '../../config/text-file.ts';
import type { RuleExtensions, RuleStep } from './api.ts';
import type { InlineRule } from './options.ts';
import type { RuleReplay } from './cluster/rule-results.ts';
import type { RuleSource } from './rule-compiler.ts';
import type { RuleFault } from './rule-file-error.ts';
import type { CompiledRule } from './rule-reader.ts';
import type { HostNode } from '../../host/host-node.ts';
import { productsOf } from '../devices/api/node-products.ts';
import { type RuleRunnerOptions, type RuleStats, runnerFields } from './runner-options.ts';
import { checkRunning } from '../../host/running-node.ts';
import { toBuiltInNode } from '../../host/host-of.ts';

/** How rules run, and what a program adds to their language. */
export interface RuleOptions extends RuleRunnerOptions, RuleExtensions {
  /** Stops the rules, as `stop` does. */
  readonly signal?: AbortSignal | undefined;
}

const isStep = (step: unknown): boolean => ['read', 'compile'].every((name) => readField(step, name) !== undefined);
const startOptions = methodOptions({
  ...runnerFields.shape,
  steps: map(code('a rule step with read and compile', isStep)),
  functions: map(callback()),
  expressionStepsMax: count({ min: 100_000 }),
  signal: signal(),
});
const replayOptions = methodOptions({
  /** Also replays the letters that send a command, however old they are. @defaultValue false */
  commands: boolean({ defaultValue: false }),
});
const resumeOptions = methodOptions({
  /** Deletes the events that wait for the rule, also if it is stuck or full. @defaultValue false */
  discard: boolean({ defaultValue: false }),
});
const rulesField = list(either([text(), code<object>('a rule as an object', isRecord)]), {
  expected: "an array of paths or rules, such as ['cool.yaml']",
});

/** Rules that run at one node, together with the other nodes that loaded the same files. */
export interface NodeRules extends AsyncDisposable {
  readonly names: readonly string[];
  /** Counters and the last error of each rule at this node. */
  stats(): readonly RuleStats[];
  /**
   * Unsubscribes, lets running actions finish, and hands the state over. Idempotent. A node that stops does this first.
   * In a cluster with data, reports wait for the rules of a stopped node, but not for those that this call has stopped.
   */
  stop(): Promise<void>;
}

/**
 * Starts rules on a running node. Each item is the path of a rule file, or a rule as an object. Rejects with
 * `invalid-options` and the place of every error. In that case no rule starts.
 *
 * @example
 * await startRules(node, [{ name: 'hot', from: '/temperature/{room}', where: 'value > 30', to: '/hot/{room}' }]);
 */
export async function startRules<Custom extends string = never>(
  node: HostNode,
  sources: readonly (string | InlineRule<NoInfer<Custom>>)[],
  options: RuleOptions & { readonly steps?: Readonly<Record<Custom, RuleStep>> | undefined } = {},
): Promise<NodeRules> {
  checkRunning(node);
  const { signal: stopSignal } = startOptions.read('startRules', options);
  const { parts } = node;
  const [rules, { startRunner }] = await Promise.all([
    compileSources(sources, node, options, (warning) =>
      parts.logger.warn('a rule file has a doubtful text', { doubt: warning }),
    ),
    import('./cluster/node-runners.ts'),
  ]);
  // The node may have stopped while the files were read, or while the rules started.
  checkRunning(node);
  if (stopSignal?.aborted === true) throw new ClusterError('cancelled', 'the signal of startRules is aborted');
  const started = await startRunner(toBuiltInNode(node), rules, options);
  if (node.state !== 'running') await started.stop();
  checkRunning(node);
  let unlisten: (() => void) | undefined;
  const stop = (): Promise<void> => {
    removeStopHook();
    unlisten?.();
    return started.stop(node.state === 'running' ? 'ended' : undefined);
  };
  const removeStopHook = parts.onStop('rules', stop);
  if (stopSignal !== undefined) {
    unlisten = onAbort(
      stopSignal,
      () => void stop().catch((error: unknown) => parts.logger.error('the rules did not stop', { error })),
    );
  }
  return {
    names: rules.map((rule) => rule.name),
    stats: () => started.runner.stats(),
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

/**
 * Retries the dead letters of a rule that runs anywhere in the cluster, from a file or as a resource. Rejects with
 * `not-found` for an unknown rule, and with `conflict` if the rule is paused or a replay is still running.
 */
export async function replayRule(
  node: HostNode,
  name: string,
  options?: Given<typeof replayOptions>,
): Promise<RuleReplay> {
  checkRunning(node);
  const { commands } = replayOptions.read('replayRule', options);
  const { replayInCluster } = await import('./cluster/rule-service.ts');
  return replayInCluster(toBuiltInNode(node), name, commands);
}

/**
 * Pauses a rule on all nodes that run it. Its events wait in its backlog. Rejects with `not-found` for an unknown rule,
 * and with `unavailable` if a node does not respond, in which case the call should be repeated.
 */
export async function pauseRule(node: HostNode, name: string): Promise<void> {
  await setPaused(node, { name, paused: true, discard: false });
}

/** Resumes a paused rule, which then catches up with its backlog. Rejects like `pauseRule`. */
export async function resumeRule(node: HostNode, name: string, options?: Given<typeof resumeOptions>): Promise<void> {
  const { discard } = resumeOptions.read('resumeRule', options);
  await setPaused(node, { name, paused: false, discard });
}

async function setPaused(node: HostNode, request: { name: string; paused: boolean; discard: boolean }): Promise<void> {
  checkRunning(node);
  const { pauseAll } = await import('./cluster/rule-service.ts');
  const { missing } = await pauseAll(toBuiltInNode(node), request);
  if (missing.length > 0) {
    throw new ClusterError('unavailable', `${missing.join(', ')} did not respond; repeat the call`);
  }
}

/**
 * Reads and checks rule files like `startRules`, but starts nothing. It also works before the node has started. `warn`
 * receives the warnings.
 */
export async function checkRules(
  node: Pick<HostNode, 'parts'>,
  files: readonly string[],
  extensions: RuleExtensions = {},
  warn?: (warning: string) => void,
): Promise<void> {
  const rules = files.length === 0 ? [] : await compileSources(files, node, extensions);
  for (const rule of rules) for (const warning of rule.findWarnings()) warn?.(`${rule.file}: ${warning}`);
}

async function compileSources(
  given: readonly (string | object)[],
  node: Pick<HostNode, 'parts'>,
  extensions: RuleExtensions,
  warn?: (warning: string) => void,
): Promise<readonly CompiledRule[]> {
  readArgument('rules', rulesField, given);
  // The libraries for YAML and CEL are loaded only by nodes that have rules.
  const [{ compileRules }, { combineRuleFileErrors }, { findYamlWarnings }, inline] = await Promise.all([
    import('./rule-compiler.ts'),
    import('./rule-file-error.ts'),
    import('../../config/yaml-warnings.ts'),
    import('./inline-rule.ts'),
  ]);
  const sources: RuleSource[] = [];
  const errors: RuleFault[] = [];
  for (const file of given.filter((source) => typeof source === 'string')) {
    const decoded = decodeTextFile(await readBytes(file));
    const tools = {
      readFile: (name: string) => readSiblingFile(file, name),
      warn: (warning: string) => warn?.(`${file}: ${warning}`),
    };
    if (decoded.kind === 'text') sources.push({ file, text: decoded.text, ...tools });
    else {
      errors.push({
        file,
        line: decoded.line,
        column: decoded.column,
        expected: decoded.expected,
        found: decoded.found,
      });
    }
  }
  const inlineSources = given
    .filter((source) => typeof source !== 'string')
    .map((rule) => inline.inlineRuleToSource(rule))
    .map(({ file, text: yaml }) => ({
      file,
      text: yaml,
      readFile: (name: string) => readSiblingFile('.', name),
      warn: (warning: string) => warn?.(`${file}: ${warning}`),
    }));
  const compiled = compileRules([...sources, ...inlineSources], node.parts.clock, {
    ...extensions,
    findModel: (product) => productsOf(node).find(product)?.model,
  });
  for (const error of compiled.kind === 'faulty' ? compiled.faults : []) {
    const source = inlineSources.findLast(({ file }) => file === error.file);
    errors.push(source === undefined ? error : inline.withFieldPath(error, source));
  }
  if (compiled.kind === 'faulty' || errors.length > 0) throw combineRuleFileErrors(errors);
  if (warn !== undefined) for (const warning of sources.flatMap(findYamlWarnings)) warn(warning);
  return compiled.rules;
}

async function readBytes(file: string): Promise<Uint8Array> {
  try {
    return await readFile(file);
  } catch (cause) {
    throw new ClusterError('invalid-options', `rule file ${file} cannot be read: ${String(cause)}`, { cause });
  }
}

function readSiblingFile(file: string, name: string): string {
  const decoded = decodeTextFile(readFileSync(resolve(dirname(file), name)));
  if (decoded.kind !== 'text') throw new ClusterError('invalid-options', `the file ${name} is not a text file`);
  return decoded.text;
}
