/** A config format of another system that `scalebus import` reads. */
export interface ImportFormat {
  /** The value of `--as`. */
  readonly name: string;
  /** Detects whether a file has this format. Used only without `--as`. */
  recognizes(source: SourceFile): boolean;
  /** Converts a file. Throws `invalid-options` with the file and line of an error. */
  convert(source: SourceFile, files: SourceFiles): Promise<ImportResult>;
}

/** A file with its absolute path. */
export interface SourceFile {
  readonly path: string;
  readonly text: string;
}

/** Reads the files that a source includes. Both methods reject with `invalid-options`. */
export interface SourceFiles {
  read(path: string): Promise<SourceFile>;
  /** Lists the names in a directory. */
  list(directory: string): Promise<readonly string[]>;
}

/** A setting that the import has skipped. It never contains the value, which may be a secret. */
export interface SkippedSetting {
  readonly file: string;
  readonly line: number;
  readonly option: string;
  readonly why: string;
}

/** The result of an import. */
export interface ImportResult {
  /** The YAML documents of each output file, by file name. */
  readonly files: ReadonlyMap<string, readonly object[]>;
  readonly leftOut: readonly SkippedSetting[];
  /** Notes on what the user must know or do. */
  readonly notes: readonly string[];
}
