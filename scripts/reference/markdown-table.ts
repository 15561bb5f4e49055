/** A table of Markdown, without a line end after its last row. */
export function toMarkdownTable(heads: readonly string[], rows: readonly (readonly string[])[]): string {
  return [heads, heads.map(() => '---'), ...rows]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('|', String.raw`\|`)).join(' | ')} |`)
    .join('\n');
}

/** A name between back quotes, or an empty cell if there is none. */
export function toCode(name: string | undefined): string {
  return name === undefined ? '' : `\`${name}\``;
}
