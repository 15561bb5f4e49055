import { parseExactJson } from '../../base/parse-json.js';

/**
 * Reads a value given on the command line: JSON if it is valid JSON, otherwise the text itself, as in `scalebus pub /greeting hello`. A text that
 * looks like JSON is probably a mistake, so `note` gets a warning.
 */
export function textToValue(text: string | undefined, note: (warning: string) => void): unknown {
  if (text === undefined) return undefined;
  try {
    return parseExactJson(text);
  } catch (fault) {
    if (/^\s*[[{"]/.test(text)) note(`the value is sent as a string, because it is not valid JSON: ${String(fault)}`);
    return text;
  }
}
