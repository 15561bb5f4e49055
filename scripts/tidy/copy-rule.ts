/** Finds code that does by hand what `src/base` offers once. It knows only forms that cannot mean anything else. */
import ts from 'typescript';
import { lineOf, type Source, visit } from './source.ts';

interface Copy {
  readonly is: (node: ts.Node) => boolean;
  /** Matches the text of the node, without white space. */
  readonly form: RegExp;
  readonly remedy: string;
}

const time = String.raw`[\w.#]*(Ms|[pP]ause)`;
/** Also with a default, as in `(heap?.limitBytes ?? 0)`. `memory.limitBytes` is the size of the machine. */
const heapLimit = String.raw`([hH]eapLimit(Bytes|\(\))|heap_size_limit|(?<!memory\.)\blimitBytes)(\?\?[\w.()]+)?\)?`;
const copies: readonly Copy[] = [
  { is: ts.isBinaryExpression, form: /^[\w.#]+\*2\*\*\D/, remedy: 'take retryDelayMs' },
  {
    is: ts.isCallExpression,
    form: new RegExp(String.raw`^Math\.min\(([\w.#]+,)?(Math\.max\(([\w.#]+,)?)?(2\*${time}|${time}\*2)[,)]`),
    remedy: 'take retryDelayMs',
  },
  {
    is: ts.isNewExpression,
    form: /^newPromise(<\w+>)?\(\((\w+)\)=>(\{|void)?[\w.#]+\.(setTimer\(after\([^;]*\),|afterTurn\()\2\)(;\})?,?\)$/,
    remedy: 'take sleep or nextTurn',
  },
  { is: ts.isCallExpression, form: /^Promise\.race\(\[.*\bsleep\(/, remedy: 'take endsInTime, which ends its timer' },
  { is: ts.isCallExpression, form: /^([\w.#]+)\.delete\(\1\.(keys|values)\(\)\.next\(/, remedy: 'take a BoundedMap' },
  { is: ts.isBinaryExpression, form: /^\(\w+-1\)>>>?1$/, remedy: 'take a TimerQueue' },
  {
    is: ts.isBinaryExpression,
    form: new RegExp(String.raw`^(?!.*shareOfHeap\().*${heapLimit}([*/]|>>)[\w(]|\*\(?[\w.#?]*${heapLimit}$`),
    remedy: 'add a row to heapTable, and take shareOfHeap',
  },
];

/** Backoff, sleep, bounded map, binary heap and the shares of the heap limit exist once. */
export function copyRule({ path, ast }: Source): readonly string[] {
  if (/^src\/base\/(time\/|collections\/|heap-table\.ts)/.test(path)) return [];
  const wrong: string[] = [];
  visit(ast, (node) => {
    const possible = copies.filter(({ is }) => is(node));
    if (possible.length === 0 || node.end - node.pos > textLengthMax) return;
    const text = node.getText().replaceAll(/\s/g, '');
    const copy = possible.find(({ form }) => form.test(text));
    if (copy !== undefined) wrong.push(`${path}:${lineOf(ast, node)} base has this already: ${copy.remedy}`);
  });
  return wrong;
}

const textLengthMax = 300;
