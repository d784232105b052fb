/** The state that all queues of a partition share, as backups and mirrors carry it. Bytes are in base64. */

/** The options and names of the jobs in one span of offsets. Only nodes interpret the bytes. */
export interface AdmissionSpan {
  /** The first offset of the span. Every export divides the offsets in the same way. */
  readonly first: number;
  readonly bytes: string;
}

/** One page of the options and names of the jobs in a partition. */
export interface AdmissionExport {
  /** On the first page of a partition with job options: how far its records are admitted, and the secret of names. */
  readonly head?: string | undefined;
  /** The spans that are not empty. */
  readonly spans: readonly AdmissionSpan[];
  /** On the first page of a partition that remembers deleted queues. */
  readonly ends?: readonly QueueEnd[] | undefined;
  /** `from` of the next page. Absent on the last page. */
  readonly next?: number | undefined;
}

/** Where the next queue with the name of a deleted queue starts in a partition. */
export interface QueueEnd {
  readonly queue: string;
  /** The first offset after the jobs of the deleted queue. */
  readonly next: number;
}

/** Records of waiting jobs that retention may have passed. A parcel never gains a record. */
export interface ExportedParcel {
  /** A later parcel of the partition has a higher id. */
  readonly id: number;
  /** Concatenated record batches, if they were requested. */
  readonly batches?: string | undefined;
  /** The size of the whole parcel, if `batches` has only the chunk from `batchFrom` on. */
  readonly bytes?: number | undefined;
}

/** The next parcels of a partition in ascending order. The list is empty after the last one. */
export interface ParcelExport {
  readonly parcels: readonly ExportedParcel[];
}
