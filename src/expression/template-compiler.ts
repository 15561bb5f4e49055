import { ClusterError } from '../base/errors.ts';
import { findTopicError, topicSegment } from '../base/topic.ts';
import type { SourceText, ReportError, RuleMessage, RuleValue } from './api.ts';
import type { ExpressionCompiler } from './expression-compiler.ts';

/**
 * Compiles templates, which are strings that may contain `{expressions}`, such as `/alarm/{device}`. In a topic, the
 * value of an expression is escaped, so it is always one segment or part of one. In other templates it is inserted
 * unchanged.
 */
export class TemplateCompiler {
  readonly #expressions: ExpressionCompiler;
  readonly #report: ReportError;

  constructor(expressions: ExpressionCompiler, report: ReportError) {
    this.#expressions = expressions;
    this.#report = report;
  }

  /** Compiles the template of a topic to publish on. The parts outside the braces are validated at compile time. */
  compileTopic(source: SourceText): RuleValue<string> | undefined {
    const parts = this.#parse(source);
    if (parts === undefined) return undefined;
    const sample = parts.map((part) => (typeof part === 'string' ? part : 'x')).join('');
    const error = findTopicError(sample);
    if (error !== undefined) {
      this.#report(source.place(0), 'a topic', `${JSON.stringify(source.text)}: ${error}`);
      return undefined;
    }
    return join(parts, topicSegment);
  }

  /** Compiles the template of any other string, such as a device id. */
  compileText(source: SourceText, escape = (text: string): string => text): RuleValue<string> | undefined {
    const parts = this.#parse(source);
    return parts === undefined ? undefined : join(parts, escape);
  }

  #parse(source: SourceText): readonly TemplatePart[] | undefined {
    const parts: TemplatePart[] = [];
    const { text } = source;
    let isValid = true;
    for (const match of text.matchAll(/([^{}]+)|\{([^{}]*)\}|[{}]/g)) {
      const [all, plain, inner] = match;
      const start = match.index + 1;
      if (plain !== undefined) parts.push(plain);
      else if (inner === undefined) {
        this.#report(source.place(match.index), 'an expression in braces, such as {device}', `a lone ${all}`);
        isValid = false;
      } else {
        const expression = this.#expressions.compile({ text: inner, place: (offset) => source.place(start + offset) });
        if (expression === undefined) isValid = false;
        else parts.push({ text: inner, expression });
      }
    }
    return isValid ? parts : undefined;
  }
}

type TemplatePart = string | { readonly text: string; readonly expression: RuleValue };

function join(parts: readonly TemplatePart[], escape: (text: string) => string): RuleValue<string> {
  return (message) => {
    let joined = '';
    for (const part of parts) joined += typeof part === 'string' ? part : escape(partToString(part, message));
    return joined;
  };
}

function partToString(part: Exclude<TemplatePart, string>, message: RuleMessage): string {
  const value = part.expression(message);
  if (typeof value === 'string') return value;
  if (typeof value === 'number' || typeof value === 'boolean' || typeof value === 'bigint') return String(value);
  throw new ClusterError(
    'handler-failed',
    `{${part.text}} gives ${value === null ? 'null' : typeof value}, not a string or number`,
  );
}
