/** Conditions with a third result, *unknown*, for a message that lacks a field which they read. `&&`, `||` and `!` work as in SQL. */
import type { ASTNode } from '@marcbachmann/cel-js';
import { ClusterError, readField } from '../base/errors.js';
import { hasFields } from '../base/value-paths.js';
import type { RuleMessage, RuleValue } from './api.js';
import { firstLine } from './environment.js';
import { withoutTexts } from './expression-mistakes.js';
import { isNode } from './metered-expression.js';
import { valueAt } from './value-at.js';

/** Gives `undefined` for unknown. */
export type PartialCondition = RuleValue<boolean | undefined>;

/**
 * When a condition is unknown. `failing`: only if CEL has no result without the field. `missing`: also if it reads a field that is `null`.
 * `guarded`: also for `has(x) && x > 80` without `x`; see `findGuarded`.
 */
export type UnknownIf = 'failing' | 'missing' | 'guarded';

/** A correct condition. */
export interface ParsedCondition {
  readonly text: string;
  readonly ast: ASTNode;
  /** The names whose fields may be missing. */
  readonly roots: readonly string[];
  readonly unknownIf: UnknownIf;
  readonly whole: RuleValue<boolean>;
  compile(text: string): RuleValue<boolean>;
}

/** A name with the fields below it. `valuePath` is the argument of `valueAt`. */
interface Path {
  readonly names: readonly string[];
  readonly valuePath?: string;
  /** It is compared with `null`, which is then a value like any other. */
  readonly takesNull?: boolean;
  /** It is an operand that is certain to fail for `null`. */
  readonly refusesNull?: boolean;
}

const needsNumbers: ReadonlySet<string> = new Set(['<', '<=', '>', '>=', '+', '-', '*', '/', '%']);

/** A message with all fields runs the whole condition. For another one its parts run, and none of them throws for the missing field. */
export function toPartialCondition(condition: ParsedCondition): PartialCondition {
  const paths = findPaths(condition.ast, condition.roots, true);
  const guarded = condition.unknownIf === 'guarded' ? findGuarded(condition.ast, paths) : [];
  let parts: PartialCondition | undefined;
  return (message) => {
    if (!lacksSome(paths, message)) return condition.whole(message);
    const holds = (parts ??= compilePart(condition.ast, condition))(message);
    return holds === false && guarded.length > 0 && guarded.every((path) => lacks(path, message)) ? undefined : holds;
  };
}

/** True if an expression asks whether the value has a field. */
export function testsPresence(ast: ASTNode): boolean {
  return findTests(ast).length > 0;
}

/**
 * The fields of the value that a condition reads, if each of its tests of presence only guards such a field. A value that has none of them is
 * about something else. Any other test gives the absence of a field a meaning, so the result is empty.
 */
function findGuarded(ast: ASTNode, paths: readonly Path[]): readonly Path[] {
  const read = dropParents(paths).filter((path) => path.names[0] === 'value' && path.takesNull !== true);
  const isGuard = (test: ASTNode): boolean => {
    const tested = findTested(test);
    return tested !== undefined && read.some((path) => isBelow(path, tested));
  };
  const tests = findTests(ast);
  return tests.length > 0 && tests.every(isGuard) ? read : [];
}

/** The parts that ask whether the value has a field. `x.?y` and `has(x.y) ? … : …` are among them, and guard nothing. */
function findTests(node: unknown): readonly ASTNode[] {
  if (Array.isArray(node)) return node.flatMap((part) => findTests(part));
  if (!isNode(node)) return [];
  const { op, args } = node;
  if (op === '?:' && testsPresence(args[0])) return [node];
  const path = op === '.?' || op === '[?]' ? toPath(args[0]) : findTested(node);
  return path?.names[0] === 'value' ? [node] : findTests(args);
}

/** Names a field that an expression needs and a message lacks. `isInAnyBranch`: also one that only a side of `&&`, `||` or `?:` needs. */
export function findLack(
  ast: ASTNode,
  roots: readonly string[],
  isInAnyBranch: boolean,
  unknownIf: UnknownIf,
): RuleValue<string | undefined> {
  const read = findPaths(ast, roots, isInAnyBranch);
  // The guard in `x != null && int(x) > 1` says that the other branch has no use for `null`.
  const guardsNull = isInAnyBranch && read.some((path) => path.takesNull === true);
  const paths = unknownIf === 'failing' && !guardsNull ? allowNull(read) : read;
  return (message) => {
    for (const path of paths) if (lacks(path, message)) return pathToText(path);
    return undefined;
  };
}

/** Says whether a report has a property that an expression reads of `previous`. If it only tests their presence, every report will do. */
export function toServesAsPrevious(ast: ASTNode): RuleValue<boolean> {
  const paths = findPaths(ast, ['previous'], true).filter(({ names }) => names[1] === 'properties');
  const own = Array.from(dropParents(paths), (path) => ({ ...path, names: path.names.with(0, 'value') }));
  return (report) => own.some((path) => !lacks(path, report));
}

const missingFields = new WeakMap<Error, string>();

/** The property of a report that was missing when an expression failed with this error. */
export function findMissingField(error: unknown): string | undefined {
  return error instanceof Error ? missingFields.get(error) : undefined;
}

/** Gives the errors of `run` their `findMissingField`. A device reports any part of its properties, while other events have a form that a rule can rely on. */
export function noteMissingFields(run: RuleValue, ast: ASTNode): RuleValue {
  let paths: readonly Path[] | undefined;
  return (message) => {
    try {
      return run(message);
    } catch (error) {
      if (!(error instanceof ClusterError) || error.code !== 'handler-failed') throw error;
      paths ??= findPaths(ast, undefined, true);
      const why = firstLine(error.cause);
      const missing = paths.filter((path) => isOfReport(path, message) && lacks(path, message) && mayCause(path, why));
      const path = missing.find(({ names }) => names[0] === 'value') ?? missing[0];
      if (path !== undefined) missingFields.set(error, pathToText(path));
      throw error;
    }
  };
}

/** An expression may do without a field, and fail for another reason. */
function mayCause({ names }: Path, why: string): boolean {
  return /\bnull\b/.test(why) || names.some((name) => why.endsWith(`No such key: ${name}`));
}

function isOfReport({ names: [root = '', field] }: Path, message: RuleMessage): boolean {
  if (root === 'latest') return message.facts?.[root] !== undefined;
  const report = root === 'value' ? message.value : message.variables?.[root];
  return field === 'properties' && (report === null || hasFields(readField(report, field)));
}

function pathToText({ names, valuePath }: Path): string {
  return [...names, valuePath ?? []].flat().join('.');
}

function compilePart(node: ASTNode, condition: ParsedCondition): PartialCondition {
  const compile = (part: ASTNode): PartialCondition => compilePart(part, condition);
  const { op, args } = node;
  if (op === '||') return logic(true, compile(args[0]), compile(args[1]));
  if (op === '&&') return logic(false, compile(args[0]), compile(args[1]));
  if (op === '!_') return choose(compile(args), no, yes);
  if (op === '?:') return choose(compile(args[0]), compile(args[1]), compile(args[2]));
  const paths = findPaths(node, condition.roots, false);
  const plain = condition.compile(textOf(node, condition.text));
  if (condition.unknownIf === 'failing') {
    // Only the evaluation shows whether a function takes `null`.
    return unless(allowNull(paths), (message) =>
      lacksSome(paths, message) ? findResult(plain, message) : plain(message),
    );
  }
  const run = unless(paths, plain);
  const tested = findTested(node);
  if (tested?.names[0] !== 'value' || tested.valuePath !== undefined) return run;
  // A guard must not let `null` pass, or the other fields of the condition could not decide.
  return (message) => {
    const holds = run(message);
    return holds === true && lacks(tested, message) ? false : holds;
  };
}

/** Gives unknown if a condition has no result for a message. It still throws when it exceeds a limit. */
export function findResult(condition: PartialCondition, message: RuleMessage): boolean | undefined {
  try {
    return condition(message);
  } catch (error) {
    if (error instanceof ClusterError && error.code === 'handler-failed') return undefined;
    throw error;
  }
}

function allowNull(paths: readonly Path[]): readonly Path[] {
  return paths.map((path) => ({ ...path, takesNull: path.refusesNull !== true }));
}

const [yes, no] = [(): boolean => true, (): boolean => false];

function unless(paths: readonly Path[], run: PartialCondition): PartialCondition {
  return (message) => (lacksSome(paths, message) ? undefined : run(message));
}

function choose(test: PartialCondition, whenTrue: PartialCondition, whenFalse: PartialCondition): PartialCondition {
  return (message) => {
    const holds = test(message);
    return holds === undefined ? undefined : (holds ? whenTrue : whenFalse)(message);
  };
}

/** As in CEL, a side that decides wins over the error of the other one. */
function logic(decisive: boolean, left: PartialCondition, right: PartialCondition): PartialCondition {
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

/** The range of a node leaves out the parentheses at its ends. */
function textOf({ start, end }: ASTNode, whole: string): string {
  const text = whole.slice(start, end);
  let [opened, closed] = [0, 0];
  for (const character of withoutTexts(text)) {
    if (character === '(') opened += 1;
    else if (character === ')' && opened > 0) opened -= 1;
    else if (character === ')') closed += 1;
  }
  return '('.repeat(closed) + text + ')'.repeat(opened);
}

/** The field whose presence `has(x.y)`, `"y" in x`, `x.y != null` or `valueAt(x, "y")` tests. */
function findTested(node: ASTNode): Path | undefined {
  const { op, args } = node;
  if (op === 'call' && args[0] === 'has') return toPath(args[1][0]);
  if (op === '!=') return isNull(args[1]) ? findField(args[0]) : undefined;
  if (op === 'in') return below(toPath(args[1]), toText(args[0]));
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

function findPaths(root: ASTNode, roots: readonly string[] | undefined, isInAnyBranch: boolean): readonly Path[] {
  const paths: Path[] = [];
  // A name alone and `valueAt` give `null`, so they are missing only where that makes no sense.
  const visit = (node: unknown, refusesNull = false): void => {
    if (Array.isArray(node)) for (const part of node) visit(part, refusesNull);
    if (!isNode(node)) return;
    const [path, compared] = [toPath(node), findComparedWithNull(node)];
    if (compared !== undefined) paths.push({ ...compared, takesNull: true });
    else if (path === undefined) visit(findNeeded(node, isInAnyBranch), needsNumbers.has(node.op));
    else if (refusesNull) paths.push({ ...path, refusesNull });
    else if (path.names.length > 1 && path.valuePath === undefined) paths.push(path);
  };
  visit(root);
  return paths.filter(({ names: [name = ''] }) => roots?.includes(name) !== false);
}

function findNeeded({ op, args }: ASTNode, isInAnyBranch: boolean): unknown {
  if (op === '&&' || op === '||') return isInAnyBranch ? args : [];
  if (op === '?:') return isInAnyBranch ? args : args[0];
  if (op === 'call' && args[0] === 'has') return args[1][0]?.op === '.' ? args[1][0].args[0] : [];
  // The arguments of a macro may never run.
  return op === 'rcall' ? args[1] : args;
}

function toPath(node: ASTNode | undefined): Path | undefined {
  if (node === undefined) return undefined;
  const { op, args } = node;
  if (op === 'id') return { names: [args] };
  if (op === '.') return below(toPath(args[0]), args[1]);
  if (op === '[]') return below(toPath(args[0]), toText(args[1]));
  if (op !== 'call' || args[0] !== 'valueAt') return undefined;
  const [parent, valuePath] = [toPath(args[1][0]), toText(args[1][1])];
  return parent && valuePath !== undefined && parent.valuePath === undefined ? { ...parent, valuePath } : undefined;
}

function below(parent: Path | undefined, name: string | undefined): Path | undefined {
  if (parent === undefined || name === undefined || parent.valuePath !== undefined) return undefined;
  return { names: [...parent.names, name] };
}

function dropParents(paths: readonly Path[]): readonly Path[] {
  return paths.filter((path) => !paths.some((other) => isBelow(other, path) && !isBelow(path, other)));
}

function isBelow(path: Path, { names, valuePath }: Path): boolean {
  return names.every((name, at) => name === path.names[at]) && (valuePath ?? path.valuePath) === path.valuePath;
}

function toText(node: ASTNode | undefined): string | undefined {
  return node?.op === 'value' && typeof node.args === 'string' ? node.args : undefined;
}

function lacksSome(paths: readonly Path[], message: RuleMessage): boolean {
  for (const path of paths) if (lacks(path, message)) return true;
  return false;
}

/** `null` is a missing value, as from a broken sensor. */
function isMissing(value: unknown, takesNull: boolean): boolean {
  return value === undefined || (value === null && !takesNull);
}

/** A value of another type, such as bytes in place of a map, is a failure and no missing field. */
function lacks({ names, valuePath, takesNull }: Path, { value, variables, facts }: RuleMessage): boolean {
  const root = names[0] ?? '';
  let inner = root === 'value' ? value : (facts?.[root] ?? variables?.[root]);
  if (inner === null) return root !== 'value';
  for (let at = 1; at < names.length; at += 1) {
    if (!hasFields(inner)) return false;
    inner = inner[names[at] ?? ''];
    if (isMissing(inner, takesNull === true && at === names.length - 1)) return true;
  }
  return valuePath !== undefined && hasFields(inner) && valueAt(inner, valuePath) === null;
}
