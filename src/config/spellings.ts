/**
 * Maximum number of distinct names that are tracked. With more, the values are mostly unique, so new ones are not
 * compared.
 */
const wordsMax = 100_000;
/** Length limit of a tracked name. A longer string is unlikely to be a name or keyword. */
const wordLengthMax = 256;

/**
 * Warns about names in an imported file of devices or readings that differ only in letter case, Unicode form or final
 * punctuation. The cluster treats them as different names, while people expect `BOILER` to mean `boiler`.
 */
export class Spellings {
  /** The first spelling of each name, by its kind and normalized form. */
  readonly #firstSpellings = new Map<string, string>();
  readonly #seen = new Set<string>();

  /**
   * Records a name, and returns a warning the first time that it appears in each different spelling. `what` is the kind
   * of name, such as `product`.
   */
  add(what: string, text: string): string | undefined {
    if (text.length > wordLengthMax || this.#seen.has(`${what} ${text}`)) return undefined;
    const normalized = `${what} ${text.normalize('NFKC').toLowerCase()}`.replace(/[.,;]$/, '');
    const first = this.#firstSpellings.get(normalized);
    // Variants of tracked names are still reported after the limit, up to twice as many entries.
    if (this.#seen.size >= (first === undefined ? wordsMax : 2 * wordsMax)) return undefined;
    this.#seen.add(`${what} ${text}`);
    if (first === undefined) return void this.#firstSpellings.set(normalized, text);
    const isCase = first.toLowerCase() === text.toLowerCase();
    return `${text} is another ${what} than ${first}: ${isCase ? 'case' : 'each character'} matters`;
  }
}
