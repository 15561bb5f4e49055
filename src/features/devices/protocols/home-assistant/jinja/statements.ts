/**
 * Compiles the statements (`if`, `for`, `set`, `break`, `continue`) and outputs of a Home Assistant Jinja template into
 * closures. A part is literal text or the tokens of one tag. A `Run` is the state of one evaluation: its variables, and
 * the step budget to which all work is charged.
 */
import { hasFields } from '../../../../../base/value-paths.ts';
import { ExpressionReader, evaluateCondition } from './expression.ts';
import type { Part, Tokens } from './tokens.ts';
import { type Compute, failure, findMember, type Run, toList, unsupported } from './values.ts';

/** A compiled part of a template. It appends what it prints to `output`. */
export type Statement = (run: Run, output: unknown[]) => void;

/** Compiles the parts of a template, consuming the list. Throws `protocol` for unsupported syntax. */
export function readStatements(parts: Part[]): Statement {
  const body = readBody(parts);
  const [unmatchedPart] = parts;
  // A remaining part is an `else` or `end…` without its opening statement.
  if (typeof unmatchedPart === 'object') throw unmatchedPart.tokens.unexpected();
  return body;
}

/** Consumes parts up to the next statement that ends a block, such as `else`, `elif` or `endif`. */
function readBody(parts: Part[]): Statement {
  const statements: Statement[] = [];
  for (let part = parts[0]; part !== undefined; part = parts[0]) {
    if (typeof part === 'object' && part.isStatement && /^(?:end|el)/.test(part.tokens.peek())) break;
    parts.shift();
    if (typeof part === 'string') statements.push(print(() => part));
    else statements.push(part.isStatement ? readStatement(part.tokens, parts) : print(readToEnd(part.tokens)));
  }
  return (run, output) => {
    // A pending `break` or `continue` (`jump`) skips the remaining statements.
    for (const statement of statements) if (run.jump === undefined) statement(run, output);
  };
}

function print(value: Compute): Statement {
  return (run, output) => void output.push(run.chargeFor(value(run)));
}

function readToEnd(words: Tokens): Compute {
  const value = new ExpressionReader(words).read();
  // The empty token is the end of the tag.
  words.expect('');
  return value;
}

function readStatement(words: Tokens, parts: Part[]): Statement {
  if (words.take('if')) return readIf(words, parts);
  if (words.take('for')) return readFor(words, parts);
  if (words.take('set')) return readSet(words);
  const jump = words.peek();
  if (jump !== 'break' && jump !== 'continue') throw words.unexpected();
  return (run) => {
    run.jump = jump;
  };
}

/** Consumes the next part if it is the statement `word`. */
function takeStatement(parts: Part[], word: string): Tokens | undefined {
  const [part] = parts;
  if (typeof part !== 'object' || !part.tokens.take(word)) return undefined;
  parts.shift();
  return part.tokens;
}

function readIf(words: Tokens, parts: Part[]): Statement {
  const [condition, thenBody] = [readToEnd(words), readBody(parts)];
  const next = takeStatement(parts, 'elif');
  const otherwise = next === undefined ? takeStatement(parts, 'else') && readBody(parts) : readIf(next, parts);
  if (next === undefined && takeStatement(parts, 'endif') === undefined) throw unsupported('if without endif');
  return (run, output) => (evaluateCondition(run, condition) ? thenBody : otherwise)?.(run, output);
}

function readNames(words: Tokens): readonly string[] {
  const names = [words.name()];
  while (words.take(',')) names.push(words.name());
  return names;
}

function assign(run: Run, names: readonly string[], value: unknown): void {
  run.charge(names.length);
  for (const [at, name] of names.entries()) run.names.set(name, names.length === 1 ? value : findMember(value, at));
}

function readSet(words: Tokens): Statement {
  const names = readNames(words);
  const field = words.take('.') ? words.name() : undefined;
  words.expect('=');
  const value = readToEnd(words);
  if (field === undefined) return (run) => assign(run, names, value(run));
  return (run) => {
    const namespace = run.names.get(names[0] ?? '');
    if (!hasFields(namespace) || !run.namespaces.has(namespace)) throw failure('only a namespace() can be changed');
    run.charge(1);
    Object.defineProperty(namespace, field, { value: value(run), enumerable: true, configurable: true });
  };
}

function readFor(words: Tokens, parts: Part[]): Statement {
  const names = readNames(words);
  words.expect('in');
  const list = new ExpressionReader(words).readWithoutIf();
  const condition = words.take('if') ? readToEnd(words) : () => true;
  words.expect('');
  const body = readBody(parts);
  if (takeStatement(parts, 'endfor') === undefined) throw unsupported('for without endfor');
  return (run, output) => {
    const outerVariables = run.names;
    // Variables that an iteration sets are local to it, as in Jinja.
    const beginIteration = (item: unknown): void => {
      run.charge(outerVariables.size);
      run.names = new Map(outerVariables);
      assign(run, names, item);
    };
    const items = toList(run.chargeFor(list(run))).filter(
      (item) => (beginIteration(item), evaluateCondition(run, condition)),
    );
    for (const [at, item] of items.entries()) {
      beginIteration(item);
      const { length } = items;
      run.names.set('loop', { index: at + 1, index0: at, first: at === 0, last: at === length - 1, length });
      body(run, output);
      const { jump } = run;
      run.jump = undefined;
      if (jump === 'break') break;
    }
    run.names = outerVariables;
  };
}
