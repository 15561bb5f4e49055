/** Lets the browser save some texts as one file. */
export function saveFile(name: string, parts: string[]): void {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  // Some browsers begin to read only after the user has chosen a folder.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
