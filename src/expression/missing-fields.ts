/**
 * Three-valued CEL conditions, for the filters and alarms of rules. A device may report any subset of its properties,
 * so a field that a condition reads is often missing. The condition is then *unknown* instead of failing. `&&`, `||`
 * and `!` treat unknown as SQL does: without `a`, the condition `a > 80 || b > 5` is true if `b` is 6, and unknown if
 * `b` is 4.
 *
 * The fields that a condition reads are taken from its AST. If a message has all of them, the normal compiled condition
 * runs. Otherwise the condition is split at its logical operators, and each operand is evaluated separately.
 *
 * A *presence test* checks whether a field exists, as `has(x.y)` and `x.y != null` do. It is a *guard* if the condition
 * also reads that field, as in `has(x.y) && x.y > 80`. The CEL variable `value` is the payload of the message.
 *
 * In the AST of cel-js, the operator `id` is a variable, `value` a literal, `!_` a negation, and `.?` and `[?]` are
 * optional field access. The `args` of a function `call` are `[name, arguments]`, and those of a method call (`rcall`)
 * are `[name, receiver, arguments]`.
 */
import type { ASTNode } from '@marcbachmann/cel-js';
import { ClusterError, readField } from '../base/errors.ts';
import { hasFields } from '../base/value-paths.ts';
import type { RuleMessage, RuleValue } from './api.ts';
import { firstLine } from './environment.ts';
import { blankStringLiterals } from './expression-mistakes.ts';
import { isNode } from './metered-expression.ts';
import { valueAt } from './value-at.ts';

/** A condition that returns `undefined` for unknown. */
export type PartialCondition = RuleValue<boolean | undefined>;

/**
 * Selects when a condition is unknown. Each level includes the previous one.
 * - `failing`: only if CEL cannot evaluate it without the field.
 * - `missing`: also if it reads a field that is `null`.
 * - `guarded`: also for `has(x) && x > 80` without `x`, where the presence test only protects the comparison.
 */
export type UnknownIf = 'failing' | 'missing' | 'guarded';

/** A condition that has passed its type check. */
export interface ParsedCondition {
  readonly text: string;
  readonly ast: ASTNode;
  /** The variables whose fields may be missing. */
  readonly roots: readonly string[];
  readonly unknownIf: UnknownIf;
  /** The normal, two-valued compiled form of `text`. */
  readonly twoValued: RuleValue<boolean>;
  /** Compiles one operand of the condition from its source text. */
  compile(text: string): RuleValue<boolean>;
}

/**
 * A field that an expression reads. For `value.a.b`, `names` is `['value', 'a', 'b']`. For `valueAt(value.a, "b.c")`,
 * `names` is `['value', 'a']` and `valuePath` is `b.c`.
 */
interface Path {
  readonly names: readonly string[];
  readonly valuePath?: string;
  /** True if `null` counts as a value and not as missing, as when the field is compared with `null`. */
  readonly takesNull?: boolean;
  /** True if the field is an operand of an operator that always fails for `null`. */
  readonly refusesNull?: boolean;
}

const numericOperators: ReadonlySet<string> = new Set(['<', '<=', '>', '>=', '+', '-', '*', '/', '%']);

/**
 * Makes a condition three-valued. A message with all fields runs the whole condition. For any other message the
 * operands run separately, and none of them throws because of a missing field.
 */
export function toPartialCondition(condition: ParsedCondition): PartialCondition {
  const paths = findPaths(condition.ast, condition.roots, true);
  const guarded = condition.unknownIf === 'guarded' ? findGuardedPaths(condition.ast, paths) : [];
  let splitCondition: PartialCondition | undefined;
  return (message) => {
    if (!isAnyPathMissing(paths, message)) return condition.twoValued(message);
    const result = (splitCondition ??= compileThreeValued(condition.ast, condition))(message);
    // If all guarded fields are missing, `false` only comes from the presence tests, so the condition is unknown.
    return result === false && guarded.length > 0 && guarded.every((path) => isPathMissing(path, message))
      ? undefined
      : result;
  };
}

/** True if an expression tests whether `value` has a field. */
export function testsPresence(ast: ASTNode): boolean {
  return findPresenceTests(ast).length > 0;
}

/**
 * Returns the fields of `value` that a condition reads, if it has presence tests and all of them are guards. For
 * example, `has(value.t) && value.t > 80` is only about `t`, so a message without `t` says nothing about it.
 *
 * Otherwise the result is empty. In `!has(value.t)`, for example, the author means the absence itself, so the result of
 * the condition must stand.
 */
function findGuardedPaths(ast: ASTNode, paths: readonly Path[]): readonly Path[] {
  const readPaths = dropParents(paths).filter((path) => path.names[0] === 'value' && path.takesNull !== true);
  const isGuard = (test: ASTNode): boolean => {
    const tested = findTestedField(test);
    return tested !== undefined && readPaths.some((path) => isAtOrBelow(path, tested));
  };
  const tests = findPresenceTests(ast);
  return tests.length > 0 && tests.every(isGuard) ? readPaths : [];
}

/**
 * Returns the presence tests for fields of `value`. The result also has the nodes of `x.?y` and `has(x.y) ? … : …`.
 * These supply a default for the missing field, so they are never guards.
 */
function findPresenceTests(node: unknown): readonly ASTNode[] {
  if (Array.isArray(node)) return node.flatMap((part) => findPresenceTests(part));
  if (!isNode(node)) return [];
  const { op, args } = node;
  if (op === '?:' && testsPresence(args[0])) return [node];
  const path = op === '.?' || op === '[?]' ? toPath(args[0]) : findTestedField(node);
  return path?.names[0] === 'value' ? [node] : findPresenceTests(args);
}

/**
 * Returns a function that names a field that the expression needs and that is missing from a message. With
 * `includesBranches`, this includes fields that only one branch of `&&`, `||` or `?:` needs.
 */
export function toMissingFieldFinder(
  ast: ASTNode,
  roots: readonly string[],
  includesBranches: boolean,
  unknownIf: UnknownIf,
): RuleValue<string | undefined> {
  const readPaths = findPaths(ast, roots, includesBranches);
  // At the level `failing`, `null` normally counts as a value. The exception is a condition such as `x != null &&
  // int(x) > 1`, whose comparison with `null` shows that the rest of it needs a real value.
  const guardsNull = includesBranches && readPaths.some((path) => path.takesNull === true);
  const paths = unknownIf === 'failing' && !guardsNull ? allowNull(readPaths) : readPaths;
  return (message) => {
    for (const path of paths) if (isPathMissing(path, message)) return pathToString(path);
    return undefined;
  };
}

/**
 * Returns a test of whether a device report has a property that the expression reads from `previous`, the variable that
 * has an earlier report. If the expression only tests for the presence of properties, every report passes.
 */
export function toPreviousPropertyTest(ast: ASTNode): RuleValue<boolean> {
  const paths = findPaths(ast, ['previous'], true).filter(({ names }) => names[1] === 'properties');
  const pathsInReport = Array.from(dropParents(paths), (path) => ({ ...path, names: path.names.with(0, 'value') }));
  return (report) => pathsInReport.some((path) => !isPathMissing(path, report));
}

/** Returns the names of the top-level properties that the expression reads from a device report. */
export function listReadProperties(ast: ASTNode): readonly string[] {
  return findPaths(ast, ['value'], true).flatMap(({ names }) => (names[1] === 'properties' ? (names[2] ?? []) : []));
}

const missingFields = new WeakMap<Error, string>();

/** Returns the report property that was missing when an expression failed with this error. */
export function findMissingField(error: unknown): string | undefined {
  return error instanceof Error ? missingFields.get(error) : undefined;
}

/**
 * Wraps `run` so that `findMissingField` works for its errors. This only applies to reports: a device may report any
 * subset of its properties, while other events have a fixed shape that a rule can rely on.
 */
export function noteMissingFields(run: RuleValue, ast: ASTNode): RuleValue {
  let paths: readonly Path[] | undefined;
  return (message) => {
    try {
      return run(message);
    } catch (error) {
      if (!(error instanceof ClusterError) || error.code !== 'handler-failed') throw error;
      paths ??= findPaths(ast, undefined, true);
      const why = firstLine(error.cause);
      const missing = paths.filter(
        (path) => isReportProperty(path, message) && isPathMissing(path, message) && mayCause(path, why),
      );
      const path = missing.find(({ names }) => names[0] === 'value') ?? missing[0];
      if (path !== undefined) missingFields.set(error, pathToString(path));
      throw error;
    }
  };
}

/**
 * True if the missing field can explain `errorMessage`. An expression may tolerate a missing field and fail
 * for another reason.
 */
function mayCause({ names }: Path, errorMessage: string): boolean {
  return /\bnull\b/.test(errorMessage) || names.some((name) => errorMessage.endsWith(`No such key: ${name}`));
}

/**
 * True if the path leads to a property of a device report, or into `latest`, the device's latest values, which are
 * among its attributes (`facts`).
 */
function isReportProperty({ names: [root = '', field] }: Path, message: RuleMessage): boolean {
  if (root === 'latest') return message.facts?.[root] !== undefined;
  const report = root === 'value' ? message.value : message.variables?.[root];
  return field === 'properties' && (report === null || hasFields(readField(report, field)));
}

function pathToString({ names, valuePath }: Path): string {
  return [...names, valuePath ?? []].flat().join('.');
}

/**
 * Compiles a node by splitting it at its logical operators. Each remaining operand is unknown if a field that it needs
 * is missing.
 */
function compileThreeValued(node: ASTNode, condition: ParsedCondition): PartialCondition {
  const compile = (part: ASTNode): PartialCondition => compileThreeValued(part, condition);
  const { op, args } = node;
  if (op === '||') return threeValuedLogic(true, compile(args[0]), compile(args[1]));
  if (op === '&&') return threeValuedLogic(false, compile(args[0]), compile(args[1]));
  if (op === '!_') return choose(compile(args), no, yes);
  if (op === '?:') return choose(compile(args[0]), compile(args[1]), compile(args[2]));
  const paths = findPaths(node, condition.roots, false);
  const twoValued = condition.compile(sourceOf(node, condition.text));
  if (condition.unknownIf === 'failing') {
    // The AST does not show whether a function accepts `null`. So if a field is `null`, evaluate the operand anyway,
    // and treat a failure as unknown.
    return unknownIfMissing(allowNull(paths), (message) =>
      isAnyPathMissing(paths, message) ? tryEvaluate(twoValued, message) : twoValued(message),
    );
  }
  const run = unknownIfMissing(paths, twoValued);
  const tested = findTestedField(node);
  if (tested?.names[0] !== 'value' || tested.valuePath !== undefined) return run;
  // At this level `null` counts as missing, but `has(value.t)` is true for it. Make it false. Otherwise `has(value.t)
  // && value.t > 80` would be unknown for `null`, although it is false for an absent field.
  return (message) => {
    const result = run(message);
    return result === true && isPathMissing(tested, message) ? false : result;
  };
}

/**
 * Evaluates a condition, and returns `undefined` (unknown) if it fails. It still throws if the condition exceeds a
 * limit.
 */
export function tryEvaluate(condition: PartialCondition, message: RuleMessage): boolean | undefined {
  try {
    return condition(message);
  } catch (error) {
    if (error instanceof ClusterError && error.code === 'handler-failed') return undefined;
    throw error;
  }
}

/** Makes `null` count as a value for each path, except where an operator would fail on it. */
function allowNull(paths: readonly Path[]): readonly Path[] {
  return paths.map((path) => ({ ...path, takesNull: path.refusesNull !== true }));
}

const [yes, no] = [(): boolean => true, (): boolean => false];

function unknownIfMissing(paths: readonly Path[], run: PartialCondition): PartialCondition {
  return (message) => (isAnyPathMissing(paths, message) ? undefined : run(message));
}

function choose(test: PartialCondition, whenTrue: PartialCondition, whenFalse: PartialCondition): PartialCondition {
  return (message) => {
    const result = test(message);
    return result === undefined ? undefined : (result ? whenTrue : whenFalse)(message);
  };
}

/**
 * Three-valued `||` (`decisive` is true) or `&&` (false). As in CEL, an operand that decides the result overrides an
 * error of the other one.
 */
function threeValuedLogic(decisive: boolean, left: PartialCondition, right: PartialCondition): PartialCondition {
  return (message) => {
    let first: boolean | undefined;
    try {
      first = left(message);
    } catch (error) {
      if (right(message) === decisive) return decisive;
      throw error;
    }
    if (first === decisive) return decisive;
    const second = right(message);
    return second === decisive || first !== undefined ? second : undefined;
  };
}

/**
 * Returns the source of an AST node. The node's range omits parentheses at its start and end, so they are added back.
 */
function sourceOf({ start, end }: ASTNode, whole: string): string {
  const text = whole.slice(start, end);
  let [opened, closed] = [0, 0];
  for (const character of blankStringLiterals(text)) {
    if (character === '(') opened += 1;
    else if (character === ')' && opened > 0) opened -= 1;
    else if (character === ')') closed += 1;
  }
  return '('.repeat(closed) + text + ')'.repeat(opened);
}

/** The field whose presence `has(x.y)`, `"y" in x`, `x.y != null` or `valueAt(x, "y")` tests. */
function findTestedField(node: ASTNode): Path | undefined {
  const { op, args } = node;
  if (op === 'call' && args[0] === 'has') return toPath(args[1][0]);
  if (op === '!=') return isNull(args[1]) ? findField(args[0]) : undefined;
  if (op === 'in') return childPath(toPath(args[1]), toStringLiteral(args[0]));
  return op === 'call' ? toPath(node) : undefined;
}

function isNull(node: ASTNode): boolean {
  return node.op === 'value' && node.args === null;
}

function findField(node: ASTNode): Path | undefined {
  const path = toPath(node);
  return path !== undefined && path.names.length > 1 && path.valuePath === undefined ? path : undefined;
}

/** The field that `x.y == null` or `x.y != null` reads. */
function findComparedWithNull({ op, args }: ASTNode): Path | undefined {
  if (op !== '==' && op !== '!=') return undefined;
  return isNull(args[0]) ? findField(args[1]) : isNull(args[1]) ? findField(args[0]) : undefined;
}

/**
 * Lists the fields that an expression reads from the variables in `roots`, or from any variable if `roots` is
 * undefined. With `includesBranches`, this includes fields that only one branch of `&&`, `||` or `?:` needs.
 */
function findPaths(root: ASTNode, roots: readonly string[] | undefined, includesBranches: boolean): readonly Path[] {
  const paths: Path[] = [];
  // A bare variable or `valueAt` may evaluate to `null`, so it only counts as missing where an operator rejects `null`.
  const visit = (node: unknown, failsOnNull = false): void => {
    if (Array.isArray(node)) for (const part of node) visit(part, failsOnNull);
    if (!isNode(node)) return;
    const [path, compared] = [toPath(node), findComparedWithNull(node)];
    if (compared !== undefined) paths.push({ ...compared, takesNull: true });
    else if (path === undefined) visit(findEvaluatedOperands(node, includesBranches), numericOperators.has(node.op));
    else if (failsOnNull) paths.push({ ...path, refusesNull: failsOnNull });
    else if (path.names.length > 1 && path.valuePath === undefined) paths.push(path);
  };
  visit(root);
  return paths.filter(({ names: [name = ''] }) => roots?.includes(name) !== false);
}

/** Returns the operands of a node in which to look for fields. `has(x.y)` needs only `x`. */
function findEvaluatedOperands({ op, args }: ASTNode, includesBranches: boolean): unknown {
  if (op === '&&' || op === '||') return includesBranches ? args : [];
  if (op === '?:') return includesBranches ? args : args[0];
  if (op === 'call' && args[0] === 'has') return args[1][0]?.op === '.' ? args[1][0].args[0] : [];
  // Of a method call, only the receiver counts. The method may be a macro such as `exists`, whose arguments may never
  // run.
  return op === 'rcall' ? args[1] : args;
}

function toPath(node: ASTNode | undefined): Path | undefined {
  if (node === undefined) return undefined;
  const { op, args } = node;
  if (op === 'id') return { names: [args] };
  if (op === '.') return childPath(toPath(args[0]), args[1]);
  if (op === '[]') return childPath(toPath(args[0]), toStringLiteral(args[1]));
  if (op !== 'call' || args[0] !== 'valueAt') return undefined;
  const [parent, valuePath] = [toPath(args[1][0]), toStringLiteral(args[1][1])];
  return parent && valuePath !== undefined && parent.valuePath === undefined ? { ...parent, valuePath } : undefined;
}

function childPath(parent: Path | undefined, name: string | undefined): Path | undefined {
  if (parent === undefined || name === undefined || parent.valuePath !== undefined) return undefined;
  return { names: [...parent.names, name] };
}

/** Removes each path that is a proper prefix of another, such as `a.b` next to `a.b.c`. */
function dropParents(paths: readonly Path[]): readonly Path[] {
  return paths.filter((path) => !paths.some((other) => isAtOrBelow(other, path) && !isAtOrBelow(path, other)));
}

function isAtOrBelow(path: Path, { names, valuePath }: Path): boolean {
  return names.every((name, at) => name === path.names[at]) && (valuePath ?? path.valuePath) === path.valuePath;
}

function toStringLiteral(node: ASTNode | undefined): string | undefined {
  return node?.op === 'value' && typeof node.args === 'string' ? node.args : undefined;
}

function isAnyPathMissing(paths: readonly Path[], message: RuleMessage): boolean {
  for (const path of paths) if (isPathMissing(path, message)) return true;
  return false;
}

/** `null`, such as from a broken sensor, counts as missing unless `nullIsValue` is set. */
function isMissing(value: unknown, nullIsValue: boolean): boolean {
  return value === undefined || (value === null && !nullIsValue);
}

/**
 * True if the field is missing from the message. A parent of the wrong type, such as bytes instead of a map, is an
 * evaluation error and does not count as missing.
 */
function isPathMissing({ names, valuePath, takesNull }: Path, { value, variables, facts }: RuleMessage): boolean {
  const root = names[0] ?? '';
  let inner = root === 'value' ? value : (facts?.[root] ?? variables?.[root]);
  // A variable such as `previous` is `null` if there is no such report, so its fields are missing. A `value` that is
  // `null` has the wrong type instead.
  if (inner === null) return root !== 'value';
  for (let at = 1; at < names.length; at += 1) {
    if (!hasFields(inner)) return false;
    inner = inner[names[at] ?? ''];
    if (isMissing(inner, takesNull === true && at === names.length - 1)) return true;
  }
  return valuePath !== undefined && hasFields(inner) && valueAt(inner, valuePath) === null;
}
