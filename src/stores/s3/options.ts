/** What a user can say about a bucket, by the flags of a command or by the settings of a node. */

export interface S3Options {
  readonly endpoint?: string | undefined;
  readonly region?: string | undefined;
  /** The path of a credentials file. */
  readonly credentials?: string | undefined;
  /** Allows requests to the instance metadata service. */
  readonly instanceRole?: boolean | undefined;
  readonly encryption?: string | undefined;
  readonly kmsKey?: string | undefined;
}

export interface S3Context {
  readonly env: Readonly<Record<string, string | undefined>>;
  /** Returns the flag or setting by which the user gives an option. */
  nameOf(option: keyof S3Options): string;
  warn(line: string): void;
  /** Called if a file with keys or a token cannot be used yet. Unless it throws, each request tries the file again. */
  onUnreadableKeys(error: Error): void;
}
