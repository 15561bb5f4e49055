import { parseExactJson } from '../../base/parse-json.ts';

/**
 * Parses a value given on the command line as JSON, falling back to the plain string, as in
 * `scalebus pub /greeting hello`. A string that looks like JSON but does not parse is probably a mistake, so `note`
 * gets a warning.
 */
export function textToValue(text: string | undefined, note: (warning: string) => void): unknown {
  if (text === undefined) return undefined;
  try {
    return parseExactJson(text);
  } catch (error) {
    if (/^\s*[[{"]/.test(text)) note(`the value is sent as a string, because it is not valid JSON: ${String(error)}`);
    return text;
  }
}
