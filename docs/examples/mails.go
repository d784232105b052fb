// Appends, delays, reads and works off jobs with a generated client. ../go-and-java.md says how to run it.
package main

import (
	"context"
	"fmt"
	"log"
	"math/rand"
	"net/http"
	"time"

	api "github.com/GIT_USER_ID/GIT_REPO_ID" // The generator's default module name.
)

const topic, queue = "mails", "send"

var (
	client = api.NewAPIClient(api.NewConfiguration())
	worker = fmt.Sprintf("go-%x", rand.Uint64())
)

func main() {
	ctx := context.Background()
	retention := api.CreateTopicRequestRetention{MaxAgeMs: api.PtrInt64(7 * 86_400_000)}
	for _, name := range []string{topic, topic + ".dead"} {
		request := api.CreateTopicRequest{Name: name, Retention: &retention}
		must(client.TopicsAPI.CreateTopic(ctx).CreateTopicRequest(request).Execute())
	}
	settings := api.CreateQueueRequest{Queue: queue, HoldMs: api.PtrInt64(3000)}
	must(client.QueuesAPI.CreateQueue(ctx, topic).CreateQueueRequest(settings).Execute())

	first := must(client.RecordsAPI.AppendRecords(ctx, topic).AppendRequest(mail("welcome")).Execute())
	must(client.RecordsAPI.AppendRecords(ctx, topic).AppendRequest(mail("reminder")).DeliverAfterMs(1000).Execute())

	// With the token, any node sees the append.
	read := client.RecordsAPI.ReadRecords(ctx, topic).Offset(fmt.Sprint(first.GetOffset())).Token(first.GetToken())
	for _, record := range must(read.Limit(1).Execute()).Records {
		fmt.Println("read", record.Offset, record.GetValue())
	}

	for sent := 0; sent < 2; {
		taken := take(ctx, 1, api.TakeRequest{WaitMs: api.PtrInt64(5000)})
		for _, job := range taken.Jobs {
			if work(ctx, job, time.Duration(taken.HoldMs)*time.Millisecond) {
				fmt.Println("sent", job.GetValue())
				sent++
			}
		}
	}
}

// work runs a job while renewing its lease, and reports whether it has completed.
func work(ctx context.Context, job api.TakenJob, lease time.Duration) bool {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- send(ctx) }()
	for {
		select {
		case <-time.After(lease / 3):
			held := api.HeldJob{Partition: job.Partition, Offset: job.Offset, Grant: job.Grant}
			if len(take(ctx, 0, api.TakeRequest{Held: []api.HeldJob{held}}).NotHeld) > 0 {
				return false
			}
		case err := <-done:
			settled := api.SettledJob{Partition: job.Partition, Offset: job.Offset, Grant: job.Grant}
			if err != nil {
				settled.SetHow("retry")
				settled.SetReason(err.Error())
			}
			return len(take(ctx, 0, api.TakeRequest{Settle: []api.SettledJob{settled}}).NotHeld) == 0 && err == nil
		}
	}
}

// send stands for work that takes longer than the lease.
func send(ctx context.Context) error {
	for part := 0; part < 4 && ctx.Err() == nil; part++ {
		time.Sleep(time.Second)
	}
	return ctx.Err()
}

func take(ctx context.Context, count int64, request api.TakeRequest) *api.TakeResponse {
	request.Worker, request.Max = worker, &count
	return must(client.QueuesAPI.TakeJobs(ctx, topic, queue).TakeRequest(request).Execute())
}

func mail(text string) api.AppendRequest {
	return api.AppendRequest{Records: []api.NewRecord{{Value: &text}}}
}

func must[T any](result T, _ *http.Response, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return result
}
