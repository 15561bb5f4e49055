/** The texts of the files of the page, by name. */
type PackedPage = Readonly<Record<string, string>>;

/** In a clone this builds the page. In the package, scripts/bundle.ts has replaced this file by the result. */
export async function readPackedPage(): Promise<PackedPage> {
  const script = new URL('../../scripts/build-page.ts', import.meta.url);
  const { buildPage }: { readonly buildPage: () => Promise<PackedPage> } = await import(script.href);
  return buildPage();
}
