export interface WebhookOptions {
  /** The receiver's URL. It must use HTTPS unless its host is in `allow`. */
  readonly url: string | URL;
  /**
   * The signing secrets, each `whsec_` plus 24 to 64 random bytes in base64. Every secret adds a signature, so that the
   * receiver can rotate at any time.
   */
  readonly secrets: readonly string[];
  /** Host names and addresses that may be private or use plain HTTP. */
  readonly allow?: readonly string[];
  /** The time limit for the receiver's response. Default: 15000. */
  readonly timeoutMs?: number;
  /** After a 410 response, dead-letters all later jobs for this URL without sending them. Default: false. */
  readonly stopOnGone?: boolean;
}
