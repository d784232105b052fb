// Appends, delays, reads and works off jobs with a generated client. ../go-and-java.md says how to run it.
import java.util.UUID;
import java.util.concurrent.*;
import org.openapitools.client.ApiException;
import org.openapitools.client.api.*;
import org.openapitools.client.model.*;

public class Mails {
  static final String TOPIC = "mails";
  static final String QUEUE = "send";
  static final String WORKER = "java-" + UUID.randomUUID();
  static final RecordsApi records = new RecordsApi();
  static final QueuesApi queues = new QueuesApi();

  public static void main(String[] args) throws Exception {
    var retention = new CreateTopicRequestRetention().maxAgeMs(7 * 86_400_000L);
    for (String name : new String[] {TOPIC, TOPIC + ".dead"}) {
      new TopicsApi().createTopic(new CreateTopicRequest().name(name).retention(retention));
    }
    queues.createQueue(TOPIC, new CreateQueueRequest().queue(QUEUE).holdMs(3000L), null);

    Appended first = append("welcome", null);
    append("reminder", 1000L);

    // With the token, any node sees the append.
    for (StoredRecord record : read(first.getOffset().toString(), first.getToken(), 1).getRecords()) {
      System.out.println("read " + record.getOffset() + " " + record.getValue());
    }

    for (int sent = 0; sent < 2; ) {
      TakeResponse taken = take(1, new TakeRequest().waitMs(5000L));
      for (TakenJob job : taken.getJobs()) {
        if (work(job, taken.getHoldMs())) {
          System.out.println("sent " + job.getValue());
          sent++;
        }
      }
    }
  }

  /** Runs a job while renewing its lease, and returns whether it has completed. */
  static boolean work(TakenJob job, long leaseMs) throws ApiException, InterruptedException {
    var held = new HeldJob().partition(job.getPartition()).offset(job.getOffset()).grant(job.getGrant());
    var settled = new SettledJob().partition(job.getPartition()).offset(job.getOffset()).grant(job.getGrant());
    var task = new FutureTask<>(Mails::send);
    new Thread(task).start();
    try {
      while (true) {
        try {
          task.get(leaseMs / 3, TimeUnit.MILLISECONDS);
          return take(0, new TakeRequest().addSettleItem(settled)).getNotHeld().isEmpty();
        } catch (TimeoutException stillRunning) {
          if (!take(0, new TakeRequest().addHeldItem(held)).getNotHeld().isEmpty()) return false;
        }
      }
    } catch (ExecutionException failure) {
      settled.how(SettledJob.HowEnum.RETRY).reason(failure.getCause().toString());
      take(0, new TakeRequest().addSettleItem(settled));
      return false;
    } finally {
      task.cancel(true);
    }
  }

  /** Stands for work that takes longer than the lease. */
  static Void send() throws InterruptedException {
    for (int part = 0; part < 4; part++) Thread.sleep(1000);
    return null;
  }

  static TakeResponse take(long count, TakeRequest request) throws ApiException {
    return queues.takeJobs(TOPIC, QUEUE, request.worker(WORKER).max(count), null, null);
  }

  static Appended append(String text, Long delayMs) throws ApiException {
    var body = new AppendRequest().addRecordsItem(new NewRecord().value(text));
    return records.appendRecords(TOPIC, body, null, delayMs, null, null, null, null);
  }

  static RecordPage read(String offset, String token, long limit) throws ApiException {
    return records.readRecords(TOPIC, null, offset, null, null, null, null, null, token, limit, null, null, null);
  }
}
