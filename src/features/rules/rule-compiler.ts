import type { WallClock } from '../../expression/api.ts';
import { ClusterError } from '../../base/errors.ts';
import { finishNow, type Sliced } from '../../base/time/slices.ts';
import type { RuleExtensions, RuleSteps } from './api.ts';
import type { FindModel } from './check/model-check.ts';
import type { RuleFault } from './rule-file-error.ts';
import { RuleFile, type RuleSource } from './rule-file.ts';
import { type CompiledRule, RuleReader } from './rule-reader.ts';
import { builtInSteps, fixedSteps, tenantSteps } from './steps/built-in-steps.ts';

export type { RuleSource } from './rule-file.ts';

/** The additional fields that a rule has when it is a resource. */
export const resourceFields: readonly string[] = ['kind', 'nodes', 'needs', 'tenant'];

/** The steps, functions and product models that rules can use. */
export interface RuleLanguage extends RuleExtensions {
  readonly findModel?: FindModel | undefined;
  /** The tenant that owns the rules. Its rules can use only `tenantSteps` and the built-in functions. */
  readonly tenant?: string | undefined;
}

/** The compiled rules, or all errors in the files. */
export type CompileResult =
  | { readonly kind: 'rules'; readonly rules: readonly CompiledRule[] }
  | { readonly kind: 'faulty'; readonly faults: readonly RuleFault[] };

/**
 * Parses and validates rule files, which have one rule per YAML document. Files are compiled together, because rule
 * names must be unique. `clock` provides `nowMs` to expressions. Throws `invalid-options` if an extension has an
 * invalid name.
 */
export function compileRules(
  sources: readonly RuleSource[],
  clock: WallClock,
  language: RuleLanguage = {},
): CompileResult {
  return finishNow(compileRulesInSlices(sources, clock, language));
}

/** Like `compileRules`, but yields regularly so that the node can do other work. */
export function* compileRulesInSlices(
  sources: readonly RuleSource[],
  clock: WallClock,
  language: RuleLanguage,
): Sliced<CompileResult> {
  const { functions = {}, findModel, tenant, expressionStepsMax } = language;
  const scope = {
    clock,
    steps: tenant === undefined ? addSteps(language.steps ?? {}) : tenantSteps,
    functions: tenant === undefined ? functions : {},
    tenant,
    findModel,
    expressionStepsMax,
    names: new Map<string, string>(),
  };
  const files = sources.map((source) => new RuleFile(source, scope));
  const rules: CompiledRule[] = [];
  for (const file of files) for (const rule of yield* file.read()) rules.push(rule);
  const errors = files.flatMap((file) =>
    file.errors.toSorted((left, right) => left.line - right.line || left.column - right.column),
  );
  return errors.length > 0 ? { kind: 'faulty', faults: errors } : { kind: 'rules', rules };
}

/**
 * Adds the program's custom steps to the built-in ones. Throws `invalid-options` if a name is malformed or reserved.
 */
function addSteps(customSteps: RuleSteps): RuleSteps {
  for (const name of Object.keys(customSteps)) {
    const isFree = !Object.hasOwn(fixedSteps, name) && !RuleReader.commonFields.includes(name);
    if (isFree && /^[A-Za-z][\w-]*$/.test(name)) continue;
    const why = isFree ? 'a name has letters, digits, - and _' : 'rules have a field of that name already';
    throw new ClusterError('invalid-options', `option steps: ${JSON.stringify(name)} cannot be a step: ${why}`);
  }
  return { ...builtInSteps, ...customSteps };
}
