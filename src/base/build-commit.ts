/**
 * The commit that the package was built from, as eight hex digits. The build writes it; code that runs from source has
 * none.
 */
export const buildCommit: string | undefined = undefined;
