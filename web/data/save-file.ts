/** Makes the browser download the concatenated strings as one file. */
export function saveFile(name: string, parts: string[]): void {
  const href = URL.createObjectURL(new Blob(parts, { type: 'application/octet-stream' }));
  Object.assign(document.createElement('a'), { href, download: name }).click();
  // Revoke the URL late, because some browsers start reading only after the user has chosen a directory.
  setTimeout(() => URL.revokeObjectURL(href), 60_000);
}
