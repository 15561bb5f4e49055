import type { ParsedNode } from 'yaml';
import { parseYaml, type YamlDocument } from '../../../config/yaml.ts';
import { countSteps, type Sliced } from '../../../base/time/slices.ts';
import { segmentToText } from '../../../base/topic.ts';
import type { ProductModel, ThingModel, ValueModel } from '../../devices/api/product.ts';
import type { ReportError, SourcePosition } from '../../../expression/api.ts';
import { suggestName } from '../../../config/similar-names.ts';
import { findChild, itemsOf, pairsOf, positionIn, scalarsOf, textOf } from '../fields/yaml-nodes.ts';

/** Finds the model of a product. */
export type FindModel = (product: string) => (ThingModel & Pick<ProductModel, 'settings'>) | undefined;

type Fields = Readonly<Record<string, ValueModel>>;

/** Number of name comparisons between two yields. They take a few milliseconds. */
const comparisonsPerSlice = 5000;
/** The cost of finding the command of a step, in name comparisons. */
const commandLookupCost = 25;

/** Returns an error message for the first name in a valid rule that is missing from the model of its product. */
export function* findModelMismatch(text: string, findModel: FindModel): Sliced<string | undefined> {
  let mismatch: string | undefined;
  const report: ReportError = (_place, expected, found) => void (mismatch ??= `expected ${expected}, found ${found}`);
  for (const document of parseYaml(text)) {
    const { contents } = document.tree;
    if (contents !== null) yield* new ModelCheck(findModel, document, report).check(contents);
  }
  return mismatch;
}

/**
 * Finds misspelled names in a rule. A product is a kind of device, and its model declares the properties, events and
 * commands of these devices. This class reports each such name in the rule's YAML that the model lacks, with a
 * suggestion. Products without a known model are not checked.
 */
export class ModelCheck {
  readonly #findModel: FindModel;
  readonly #document: YamlDocument;
  readonly #report: ReportError;
  readonly #isSliceFull = countSteps(comparisonsPerSlice);
  /** The work spent on searching for name suggestions since `#isSliceFull` was last called. */
  #suggestionCost = 0;

  constructor(findModel: FindModel, document: YamlDocument, report: ReportError) {
    this.#findModel = findModel;
    this.#document = document;
    this.#report = report;
  }

  *check(rule: ParsedNode): Sliced<void> {
    const propertiesByPattern = itemsOf(findChild(rule, 'from')).map((node) => this.#checkFromPattern(node));
    const totals = pairsOf(findChild(findChild(rule, 'total'), 'properties'));
    // Properties are checked only if every pattern in `from` names a product with a model. An event from any other
    // topic may have any property.
    if (totals.length > 0) yield* this.#checkTotals(rule, totals, propertiesByPattern);
    else if (propertiesByPattern.length > 0 && propertiesByPattern.every((source) => source !== undefined)) {
      for (const node of scalarsOf(rule)) yield* this.#checkProperties(node, propertiesByPattern);
    }
    yield* this.#checkCommands(rule);
  }

  #mustPause(cost: number): boolean {
    const searched = this.#suggestionCost;
    this.#suggestionCost = 0;
    return this.#isSliceFull(cost + searched);
  }

  /** Checks the event name in a `from` pattern, and returns the properties of its product, if that has a model. */
  #checkFromPattern(node: ParsedNode): Fields | undefined {
    const [, product = '', topicSuffix = ''] = /^\/?device\/([^/*{]+)\/[^/]+(.*)$/.exec(textOf(node)) ?? [];
    const model = this.#findModel(segmentToText(product));
    const event = /^\/message\/event\/([^/*{,]+)$/.exec(topicSuffix)?.[1];
    if (event !== undefined) {
      this.#reportIfUnknown(this.#positionOf(node), `an event of ${product}`, segmentToText(event), model?.events);
    }
    return model?.properties;
  }

  /**
   * Checks a rule with `total`, which aggregates properties over many devices. The totals read the properties of the
   * products, and the rest of the rule reads the totals.
   */
  *#checkTotals(
    rule: ParsedNode,
    totals: ReturnType<typeof pairsOf>,
    propertiesByPattern: readonly (Fields | undefined)[],
  ): Sliced<void> {
    const productProperties: Fields | undefined = propertiesByPattern.includes(undefined)
      ? undefined
      : Object.assign({}, ...propertiesByPattern);
    for (const [, node] of totals.flatMap(([, total]) => pairsOf(total))) {
      const [path, [root = '']] = [textOf(node), textOf(node).split('.', 1)];
      if (productProperties?.[path] === undefined) {
        this.#reportIfUnknown(this.#positionOf(node), 'a property of the product', root, productProperties);
      }
      if (this.#mustPause(1)) yield;
    }
    const names = Object.fromEntries(totals.map(([name]) => [name, { type: 'number' }] as const));
    for (const node of scalarsOf(rule)) yield* this.#checkProperties(node, [names], 'the total');
  }

  /**
   * Checks each path such as `value.properties.a.b` in an expression, one level at a time. If a `(` follows, the last
   * name is a method and is skipped.
   */
  *#checkProperties(node: ParsedNode, propertiesByPattern: readonly Fields[], owner = 'the product'): Sliced<void> {
    for (const match of textOf(node).matchAll(/(?<![\w."'])((?:value|previous)\.properties\.)(\w+(?:\.\w+)*)(\()?/g)) {
      const [, head = '', path = '', call] = match;
      let offset = match.index + head.length;
      let candidates = propertiesByPattern;
      for (const name of path.split('.').slice(0, call === undefined ? undefined : -1)) {
        const inner = candidates.filter((map) => Object.hasOwn(map, name)).map((map) => map[name]?.fields);
        if (inner.length === 0) {
          const place = positionIn(this.#document, node, textOf(node), offset);
          this.#reportIfUnknown(place, `a property of ${owner}`, name, Object.assign({}, ...candidates));
        }
        if (this.#mustPause(candidates.length)) yield;
        if (inner.length === 0 || !inner.every((fields) => fields !== undefined)) break;
        candidates = inner;
        offset += name.length + 1;
      }
    }
  }

  *#checkCommands(step: ParsedNode): Sliced<void> {
    if (this.#mustPause(commandLookupCost)) yield;
    for (const list of ['steps', 'parallel', 'else', 'onFailure', 'escalate']) {
      for (const item of itemsOf(findChild(step, list))) yield* this.#checkCommands(item);
    }
    const [product, commandName, input] = ['product', 'name', 'input'].map((name) =>
      findChild(findChild(step, 'command'), name),
    );
    const model = this.#findModel(textOf(product));
    const name = textOf(commandName);
    // A name with `{` is a template, which is known only at run time.
    if (model?.commands === undefined || name === '' || name.includes('{')) return;
    if (!Object.hasOwn(model.commands, name)) {
      // Every device has the commands `read` and `write`.
      const commands = { read: {}, write: {}, ...model.commands };
      this.#reportIfUnknown(this.#positionOf(commandName), `a command of ${textOf(product)}`, name, commands);
    }
    // The input of the built-in `write` command consists of the properties to set.
    const fields =
      name === 'write' && !(name in model.commands) ? model.properties : model.commands[name]?.input?.fields;
    for (const [inputName, value] of pairsOf(input)) {
      this.#reportIfUnknown(this.#positionOf(value), `an input of ${name}`, inputName, fields);
      if (this.#mustPause(1)) yield;
    }
  }

  #positionOf(node: ParsedNode | undefined): SourcePosition {
    return this.#document.positionAt(node?.range[0] ?? 0);
  }

  #reportIfUnknown(position: SourcePosition, what: string, name: string, declared: object | undefined): void {
    if (declared === undefined || Object.hasOwn(declared, name)) return;
    const names = Object.keys(declared);
    this.#suggestionCost += commandLookupCost + names.length;
    this.#report(
      position,
      `${what} (${names.slice(0, 20).join(', ')}${names.length > 20 ? ', …' : ''})`,
      suggestName(name, names),
    );
  }
}
