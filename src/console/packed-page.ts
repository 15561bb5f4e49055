/** The contents of the files of the console's web page, by name. */
type PackedPage = Readonly<Record<string, string>>;

/**
 * Returns the files of the page. In a checkout, it builds them. In the package, scripts/bundle.ts has replaced this
 * file with the prebuilt result.
 */
export async function readPackedPage(): Promise<PackedPage> {
  const script = new URL('../../scripts/build-page.ts', import.meta.url);
  const { buildPage }: { readonly buildPage: () => Promise<PackedPage> } = await import(script.href);
  return buildPage();
}
