import { ClusterError } from '../base/errors.js';
import { findTopicFault, topicSegment } from '../base/topic.js';
import type { PlacedText, ReportFault, RuleMessage, RuleValue } from './api.js';
import type { ExpressionCompiler } from './expression-compiler.js';

/**
 * Compiles templates, which are strings that may contain `{expressions}`, such as `/alarm/{device}`. In a topic, the
 * value of an expression is escaped, so it is always one segment or part of one. In other templates it is inserted
 * unchanged.
 */
export class TemplateCompiler {
  readonly #expressions: ExpressionCompiler;
  readonly #report: ReportFault;

  constructor(expressions: ExpressionCompiler, report: ReportFault) {
    this.#expressions = expressions;
    this.#report = report;
  }

  /** Compiles the template of a topic to publish on. The parts outside the braces are validated at compile time. */
  compileTopic(placed: PlacedText): RuleValue<string> | undefined {
    const pieces = this.#pieces(placed);
    if (pieces === undefined) return undefined;
    const sample = pieces.map((piece) => (typeof piece === 'string' ? piece : 'x')).join('');
    const fault = findTopicFault(sample);
    if (fault !== undefined) {
      this.#report(placed.place(0), 'a topic', `${JSON.stringify(placed.text)}: ${fault}`);
      return undefined;
    }
    return join(pieces, topicSegment);
  }

  /** Compiles the template of any other string, such as a device id. */
  compileText(placed: PlacedText, escape = (text: string): string => text): RuleValue<string> | undefined {
    const pieces = this.#pieces(placed);
    return pieces === undefined ? undefined : join(pieces, escape);
  }

  #pieces(placed: PlacedText): readonly Piece[] | undefined {
    const pieces: Piece[] = [];
    const { text } = placed;
    let isCorrect = true;
    for (const match of text.matchAll(/([^{}]+)|\{([^{}]*)\}|[{}]/g)) {
      const [all, plain, inner] = match;
      const start = match.index + 1;
      if (plain !== undefined) pieces.push(plain);
      else if (inner === undefined) {
        this.#report(placed.place(match.index), 'an expression in braces, such as {device}', `a lone ${all}`);
        isCorrect = false;
      } else {
        const expression = this.#expressions.compile({ text: inner, place: (offset) => placed.place(start + offset) });
        if (expression === undefined) isCorrect = false;
        else pieces.push({ text: inner, expression });
      }
    }
    return isCorrect ? pieces : undefined;
  }
}

type Piece = string | { readonly text: string; readonly expression: RuleValue };

function join(pieces: readonly Piece[], escape: (text: string) => string): RuleValue<string> {
  return (message) => {
    let joined = '';
    for (const piece of pieces) joined += typeof piece === 'string' ? piece : escape(toText(piece, message));
    return joined;
  };
}

function toText(piece: Exclude<Piece, string>, message: RuleMessage): string {
  const value = piece.expression(message);
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'bigint') return String(value);
  throw new ClusterError(
    'handler-failed',
    `{${piece.text}} gives ${value === null ? 'null' : typeof value}, not a string or number`,
  );
}
