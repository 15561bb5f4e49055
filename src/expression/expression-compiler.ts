import type { ASTNode, Environment } from '@marcbachmann/cel-js';
import { ClusterError, withoutCode } from '../base/errors.ts';
import type { Sliced } from '../base/time/slices.ts';
import type {
  CompileLater,
  SourceText,
  ReportError,
  RuleFunctions,
  RuleValue,
  SourcePosition,
  WallClock,
} from './api.ts';
import { type Budget, errorSteps } from './budget.ts';
import { countExpression } from './counted-expression.ts';
import { createEnvironment } from './environment.ts';
import { collectNames, compileFast, type FastValue, isShort } from './fast-expression.ts';
import { explainMistake, findDate, repairSpaces } from './expression-mistakes.ts';
import { findUnmetered, meterExpression } from './metered-expression.ts';
import {
  toMissingFieldFinder,
  listReadProperties,
  noteMissingFields,
  type PartialCondition,
  toPartialCondition,
  toPreviousPropertyTest,
  type UnknownIf,
} from './missing-fields.ts';
import { type Instrument, parseExpression } from './parse-expression.ts';
import { runCounted, runInCelJs, runWithPauses } from './run-expression.ts';
import type { WorkMeter } from './work-meter.ts';

/** The names, functions and limits that apply to the expressions of one rule or bridge. */
export interface ExpressionScope {
  /**
   * Names that every pattern of the rule captures. `undefined` if a pattern is invalid, in which case any name is
   * accepted.
   */
  readonly captures: readonly string[] | undefined;
  /** Names whose values are in `variables` of the message. */
  readonly variables?: readonly string[];
  readonly functions: RuleFunctions;
  readonly clock: WallClock;
  /** Receives warnings about expressions that work but should be changed. */
  readonly warn?: ((warning: string) => void) | undefined;
  /** Limits the work of the expressions if they belong to a tenant, a customer who shares the cluster. */
  readonly budget?: Budget | undefined;
  /** Limits the work of the expressions if they belong to no tenant, but to the people who operate the cluster. */
  readonly meter?: WorkMeter | undefined;
  /** Defers compilation. If undefined, each expression is compiled and checked immediately. */
  readonly later?: CompileLater | undefined;
  /** The device attributes that expressions may use. Undefined if they may use none. */
  readonly optionalAttributes?: OptionalAttributes | undefined;
  /**
   * The attribute names that are declared as variables. Only set in the variant that `#compilerFor` creates. Their
   * values are in `declaredAttributes` of the message.
   */
  readonly declaredAttributes?: readonly string[];
  /** The compiler adds the top-level properties that its expressions read from a device report. */
  readonly usedProperties?: Set<string>;
}

/**
 * The attributes of the device from which a message comes, such as `labels` and `settings`. They are declared as
 * variables only for an expression that would be invalid without them. A rule can therefore use the same names for
 * something else, such as a capture, and a valid expression never changes its meaning.
 */
export interface OptionalAttributes {
  /** The CEL type of each name. */
  readonly types: Readonly<Record<string, string>>;
  /** The position at which each name is first used. The compiler fills this map. */
  readonly firstUses: Map<string, SourcePosition>;
}

/**
 * Compiles the expressions of one rule or bridge to functions of a message. The language is CEL, the Common Expression
 * Language. An expression can use `value`, `topic`, `headers`, `source`, `nowMs` and the names that the rule's topic
 * patterns capture.
 *
 * Each expression is type-checked by the library cel-js, and then runs in one of two ways. Its work is measured in
 * abstract steps.
 * - With a `budget` (the rules of tenants), it always runs in cel-js, which charges every step to the budget.
 * - Otherwise a simple expression is also compiled to closures (`compileFast`), which are tried first. Their result is
 *   used if it is a number, a boolean or a short string (`isShort`). In all other cases cel-js runs, and its steps are
 *   counted by `meter`, if there is one.
 */
export class ExpressionCompiler {
  /**
   * All names that the compiled expressions use. The set is shared with derived compilers, such as those of
   * `withVariables`.
   */
  readonly usedNames: Set<string>;
  readonly #environment: Environment;
  readonly #scope: ExpressionScope;
  readonly #reportError: ReportError;
  readonly #clock: WallClock;
  readonly #names: readonly string[];
  /**
   * Cache of `withVariables`. A rule calls it for each field of each of its actions, and a compiled expression retains
   * its compiler. Without the cache, a large rule would hold many identical compilers in memory.
   */
  readonly #derivedCompilers = new Map<string, ExpressionCompiler>();
  /** A variant of this compiler that also declares the device attributes. Created on first use. */
  #withAttributes: ExpressionCompiler | undefined;

  constructor(scope: ExpressionScope, report: ReportError, used: Set<string> = new Set()) {
    this.usedNames = used;
    const { captures = [], variables = [], functions, clock } = scope;
    this.#scope = scope;
    this.#reportError = report;
    this.#clock = clock;
    this.#names = [...new Set([...builtInNames, ...captures, ...variables])];
    const acceptsEveryName = scope.captures === undefined;
    this.#environment = createEnvironment({ arithmetic: 'rules', functions, acceptsEveryName })
      .registerVariable('value', 'dyn')
      .registerVariable('topic', 'string')
      .registerVariable('headers', 'map<string, string>')
      .registerVariable('source', 'string')
      .registerVariable('nowMs', 'double');
    const untyped = new Set(variables);
    for (const name of this.#names.slice(builtInNames.length)) {
      this.#environment.registerVariable(name, untyped.has(name) ? 'dyn' : 'string');
    }
    for (const name of scope.declaredAttributes ?? []) {
      this.#environment.registerVariable(name, scope.optionalAttributes?.types[name] ?? 'dyn');
    }
  }

  /** The names that expressions can use. */
  get names(): readonly string[] {
    return this.#names;
  }

  /** The device attributes that the compiled expressions use. */
  get usedAttributes(): readonly string[] {
    return [...(this.#scope.optionalAttributes?.firstUses.keys() ?? [])];
  }

  /** The top-level properties of a device report that the compiled expressions read, if the scope collects them. */
  get usedProperties(): ReadonlySet<string> {
    return this.#scope.usedProperties ?? new Set();
  }

  /** Limits the work of the expressions if they belong to a tenant. */
  get budget(): Budget | undefined {
    return this.#scope.budget;
  }

  /** Limits the work of the expressions if they belong to a rule of the cluster operator. */
  get meter(): WorkMeter | undefined {
    return this.#scope.meter;
  }

  /** Returns a compiler that also declares `names`. Their values are in `variables` of the message. */
  withVariables(names: readonly string[]): ExpressionCompiler {
    const { variables = [] } = this.#scope;
    const key = JSON.stringify(names);
    const derived =
      this.#derivedCompilers.get(key) ??
      new ExpressionCompiler(
        { ...this.#scope, variables: [...variables, ...names] },
        this.#reportError,
        this.usedNames,
      );
    this.#derivedCompilers.set(key, derived);
    return derived;
  }

  /** Returns a compiler with the same scope that sends its errors to `report`. */
  withReport(report: ReportError): ExpressionCompiler {
    return new ExpressionCompiler(this.#scope, report, this.usedNames);
  }

  /** Compiles an expression. If it is invalid, reports the position and the reason, and returns `undefined`. */
  compile(source: SourceText): RuleValue | undefined {
    return this.#compileOrDefer(source, () => {
      // `repairSpaces` replaces non-breaking spaces, which come with pasted text. `place` of a `SourceText` maps an
      // offset to its line and column in the file.
      const repairedSource = { ...source, text: repairSpaces(source.text) };
      const compiler = this.#compilerFor(repairedSource);
      return compiler.#check(repairedSource) === undefined ? undefined : compiler.#toEvaluator(repairedSource);
    });
  }

  /** Like `compile`, for an expression that must return a boolean. Any other result fails the message. */
  compileCondition(condition: SourceText): RuleValue<boolean> | undefined {
    return this.#compileOrDefer(condition, () => this.#compilerFor(condition).#compileCondition(condition));
  }

  /**
   * Makes a condition three-valued. The result behaves like `fullCondition`, the compiled form of `text`, but returns
   * `undefined` (unknown) if it depends on a field that is missing from the message. Only fields of the variables in
   * `roots` count. `unknownIf` selects whether `null` and fields that are guarded by `has()` count too.
   *
   * `text` is parsed only at the first message. Compilation may be deferred, so it is not known to be valid before.
   */
  toThreeValued(
    text: string,
    fullCondition: RuleValue<boolean>,
    roots: readonly string[],
    unknownIf: UnknownIf,
  ): PartialCondition {
    const compile = (part: string): RuleValue<boolean> => {
      const source = { text: part, place: () => ({ line: 1, column: 1 }) };
      return this.#compilerFor(source).#compileCondition(source) ?? fullCondition;
    };
    const create = (): PartialCondition =>
      toPartialCondition({
        text: repairSpaces(text),
        ast: this.parse(text),
        roots,
        unknownIf,
        twoValued: fullCondition,
        compile,
      });
    let run: PartialCondition | undefined;
    return (message) => (run ??= create())(message);
  }

  /**
   * Returns a function that names a field of `value` that `text` needs and that is missing from a message. With
   * `includesBranches`, this includes fields that only one branch of `&&`, `||` or `?:` needs.
   */
  toMissingFieldFinder(text: string, includesBranches: boolean, unknownIf: UnknownIf): RuleValue<string | undefined> {
    let run: RuleValue<string | undefined> | undefined;
    return (message) =>
      (run ??= toMissingFieldFinder(this.parse(text), ['value'], includesBranches, unknownIf))(message);
  }

  /**
   * Returns a test of whether a device report has a property that any of these expressions reads from `previous`, the
   * variable with an earlier report. For `value.properties.t > previous.properties.t`, a report passes if it has `t`.
   */
  toPreviousPropertyTest(texts: readonly string[]): RuleValue<boolean> {
    let runs: readonly RuleValue<boolean>[] | undefined;
    return (report) =>
      (runs ??= texts.map((text) => toPreviousPropertyTest(this.parse(text)))).some((run) => run(report));
  }

  /**
   * Compiles a valid expression to a generator that pauses between time slices. No budget or meter counts its work.
   * Unless it is simple and has a short result, it is parsed again for each message, so use this only for large values.
   */
  toSliced(text: string): RuleValue<Sliced<unknown>> {
    const expression = { environment: this.#environment, functions: this.#scope.functions, text: repairSpaces(text) };
    const fast = compileFast(this.parse(text), (name) => this.#toVariableReader(name));
    const clock = this.#clock;
    return function* (message) {
      const result = fast?.(message);
      return isShort(result) ? result : yield* runWithPauses(expression, message, clock);
    };
  }

  #compileOrDefer<T>({ text }: SourceText, compile: () => RuleValue<T> | undefined): RuleValue<T> | undefined {
    const { later } = this.#scope;
    return later === undefined ? compile() : later.add(text.length, compile);
  }

  /**
   * Returns this compiler, or its variant with the device attributes if the expression names one and is invalid without
   * it.
   */
  #compilerFor({ text }: SourceText): ExpressionCompiler {
    const attributes = Object.keys(this.#scope.optionalAttributes?.types ?? {}).filter(
      (name) => !this.#names.includes(name),
    );
    if (!attributes.some((name) => text.includes(name)) || this.#environment.check(repairSpaces(text)).valid) {
      return this;
    }
    this.#withAttributes ??= new ExpressionCompiler(
      { ...this.#scope, declaredAttributes: attributes },
      this.#reportError,
      this.usedNames,
    );
    return this.#withAttributes;
  }

  #recordAttributeUses(ast: ASTNode, source: SourceText): void {
    const { declaredAttributes: facts, optionalAttributes: offered } = this.#scope;
    if (facts === undefined || offered === undefined) return;
    const names = new Set<string>();
    collectNames(ast, names);
    for (const name of facts.filter((one) => names.has(one) && !offered.firstUses.has(one))) {
      offered.firstUses.set(name, source.place(source.text.indexOf(name)));
    }
  }

  #compileCondition(condition: SourceText): RuleValue<boolean> | undefined {
    const text = repairSpaces(condition.text);
    const source = { ...condition, text };
    const type = this.#check(source);
    if (type === undefined) return undefined;
    if (type !== 'bool' && type !== 'dyn') {
      this.#reportError(source.place(0), 'a condition, which is true or false', `an expression that gives ${type}`);
      return undefined;
    }
    const run = this.#toEvaluator(source);
    return (message) => {
      const result = run(message);
      if (typeof result === 'boolean') return result;
      const resultText = typeof result === 'object' ? 'an object' : JSON.stringify(result);
      throw new ClusterError(
        'handler-failed',
        `${text}: a condition gives true or false, this one gives ${resultText}`,
      );
    };
  }

  /**
   * Returns the AST of a valid expression.
   *
   * @internal The types of cel-js must not reach the declarations of the package: a project with `module: node16`
   * cannot read them.
   */
  parse(text: string): ASTNode {
    return this.#environment.parse(repairSpaces(text)).ast;
  }

  /** Type-checks an expression and returns its type. Reports an error and returns `undefined` if it is invalid. */
  #check(source: SourceText): string | undefined {
    const { valid, error, type = 'dyn' } = this.#environment.check(source.text);
    // Even a valid expression is rejected if it has an unquoted date, which CEL would read as a subtraction.
    const mistake =
      findDate(source.text) ??
      (valid ? this.#findUnmetered(source.text) : explainMistake(source.text, error, this.#names));
    if (mistake === undefined) return type;
    this.#reportError(source.place(mistake.offset), mistake.expected, mistake.found);
    return undefined;
  }

  /** For a tenant, finds a construct whose work cannot be limited, such as a function of unknown cost. */
  #findUnmetered(text: string): ReturnType<typeof findUnmetered> {
    return this.budget && findUnmetered(this.#environment.parse(text).ast);
  }

  #toEvaluator(source: SourceText): RuleValue {
    const { text } = source;
    const { warn, budget, meter, functions, clock, usedProperties } = this.#scope;
    const environment = this.#environment;
    const run = parseExpression(environment, text, warn, this.#findInstrument());
    collectNames(run.ast, this.usedNames);
    if (usedProperties !== undefined) for (const name of listReadProperties(run.ast)) usedProperties.add(name);
    this.#recordAttributeUses(run.ast, source);
    if (budget !== undefined) return noteMissingFields(this.#runInBudget(text, run, budget), run.ast);
    const fast = compileFast(run.ast, (name) => this.#toVariableReader(name));
    const libraryEvaluator = noteMissingFields(
      meter === undefined
        ? runInCelJs(text, run, clock)
        : runCounted({ environment, functions, text, meter }, run, clock, meter),
      run.ast,
    );
    if (fast === undefined) return libraryEvaluator;
    return (message) => {
      const result = fast(message);
      return isShort(result) ? result : libraryEvaluator(message);
    };
  }

  /** Returns the function that patches a parsed expression to charge its steps to the budget or the meter. */
  #findInstrument(): Instrument | undefined {
    const { budget, meter, functions } = this.#scope;
    if (budget !== undefined) return (root) => meterExpression(root, budget);
    return meter && ((root) => countExpression(root, meter, functions));
  }

  #toVariableReader(name: string): FastValue {
    const clock = this.#clock;
    if (name === 'value') return (message) => message.value;
    if (name === 'nowMs') return () => clock.wallMs();
    if (name === 'topic' || name === 'headers' || name === 'source') return (message) => message[name];
    if (this.#scope.variables?.includes(name) === true) return (message) => message.variables?.[name];
    if (this.#scope.declaredAttributes?.includes(name) === true) return (message) => message.facts?.[name];
    return (message) => message.captures[name];
  }

  #runInBudget(text: string, run: (context: Record<string, unknown>) => unknown, budget: Budget): RuleValue {
    const startSteps = 10 + this.#names.length;
    const runCharged = (context: Record<string, unknown>): unknown => {
      budget.spend(startSteps);
      const result = run(context);
      budget.spendForSize(result);
      return result;
    };
    // After an error, `runInCelJs` searches all values of the message for some that cel-js cannot read. The callback
    // charges for that search.
    const evaluate = runInCelJs(text, runCharged, this.#clock, ({ value, variables, facts }) => {
      budget.spend(errorSteps + text.length);
      budget.spendForSize(facts === undefined ? [value, variables] : [value, variables, facts]);
    });
    return (message) => {
      budget.begin();
      try {
        return evaluate(message);
      } catch (error) {
        // If the budget has aborted the evaluation, report that. Any other error is only a consequence of it.
        const { refusal } = budget;
        throw refusal ? new ClusterError(refusal.code, `${text.slice(0, 80)}: ${withoutCode(refusal.message)}`) : error;
      }
    };
  }
}

/** Names that a pattern may not capture, because expressions use them already. */
export const builtInNames: readonly string[] = ['value', 'topic', 'headers', 'source', 'nowMs'];
