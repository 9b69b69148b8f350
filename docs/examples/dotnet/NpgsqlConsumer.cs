using System.Runtime.InteropServices;
using System.Text.Json;
using Confluent.Kafka;
using Npgsql;

/// <summary>Consumes events with Confluent.Kafka and Npgsql. This file is never compiled or run by the tests.</summary>
public static class NpgsqlConsumer
{
    private static readonly string Name = Environment.GetEnvironmentVariable("CONSUMER")!;
    private const string NotAnEvent = "22023";
    // Set from_beginning to false unless this group will read the first event of each aggregate.
    private const string Record = "$2, $3, $4, $5, $6, $7, $8, to_timestamp(nullif($9, -1) / 1000.0), from_beginning => true";
    // The probe fails if the handler has caught a statement's error, or has violated a deferred constraint.
    // COMMIT would roll back the former without an error, and could not trace the latter to its event.
    private const string Probe = "set constraints all immediate; set constraints all deferred";
    private const string Select = "select outcome, event_id, event_type, schema_version, aggregate_id, payload from ";

    /// <summary>What a handler throws when a service that it calls is down. Its record then waits, and is not parked.</summary>
    public sealed class OutageException(Exception cause) : Exception(cause.Message, cause);

    /// <summary>The failure of one event's handler.</summary>
    private sealed class HandlerException(Guid id, Exception cause) : Exception(cause.Message, cause)
    {
        public Guid Id { get; } = id;
    }

    private sealed record Event(string Outcome, Guid Id, string Type, int SchemaVersion, string Aggregate, byte[]? Payload);

    public static async Task ConsumeAsync(NpgsqlDataSource db)
    {
        using var stopping = new CancellationTokenSource();
        using var signal = PosixSignalRegistration.Create(PosixSignal.SIGTERM, context =>
        {
            context.Cancel = true; // the process ends when the record in hand is done
            stopping.Cancel();
        });
        var config = new ConsumerConfig
        {
            BootstrapServers = Environment.GetEnvironmentVariable("KAFKA_BROKERS"),
            GroupId = Name,
            AutoOffsetReset = AutoOffsetReset.Earliest,
            EnableAutoOffsetStore = false, // only what is stored below is committed
            AllowAutoCreateTopics = false,
            TopicMetadataRefreshIntervalMs = 10_000, // by default, a new topic can go unnoticed for five minutes
        };
        using var kafka = new ConsumerBuilder<byte[], byte[]>(config)
            // With a handler a partition is given away inside Consume, and not in the middle of a record.
            .SetPartitionsRevokedHandler((_, _) => { })
            .Build();
        _ = RepeatAsync(5, () => RetryAsync(db));
        _ = RepeatAsync(int.Parse(Environment.GetEnvironmentVariable("SWEEP_SECONDS") ?? "3600"), () => SweepAsync(db));
        kafka.Subscribe(Environment.GetEnvironmentVariable("TOPIC"));
        while (!stopping.IsCancellationRequested)
        {
            if (Poll(kafka) is not { } record)
            {
                continue;
            }
            try
            {
                await ReceiveAsync(db, record);
                kafka.StoreOffset(record);
            }
            catch (PostgresException e) when (e.SqlState == NotAnEvent)
            {
                Console.Error.WriteLine(e.MessageText);
                kafka.Close();
                Environment.Exit(1);
            }
            catch (Exception e)
            {
                Console.Error.WriteLine($"{record.TopicPartitionOffset} is tried again: {e.Message}");
                kafka.Seek(record.TopicPartitionOffset);
                await Task.Delay(1000);
            }
        }
        kafka.Close();
    }

    /// <summary>Returns the next record, or null if there is none within a second.</summary>
    private static ConsumeResult<byte[], byte[]>? Poll(IConsumer<byte[], byte[]> kafka)
    {
        try
        {
            return kafka.Consume(TimeSpan.FromSeconds(1));
        }
        catch (ConsumeException e) when (e.Error.Code == ErrorCode.UnknownTopicOrPart)
        {
            Console.Error.WriteLine($"Kafka: {e.Error.Reason}"); // the client keeps looking for the topic
            return null;
        }
    }

    private static Task ReceiveAsync(NpgsqlDataSource db, ConsumeResult<byte[], byte[]> r)
    {
        var m = r.Message;
        var names = m.Headers.Select(h => h.Key.Replace('\0', '\ufffd')).ToArray();
        var values = m.Headers.Select(h => h.GetValueBytes()).ToArray();
        return ProcessAsync(db, $"{Select}receive_record($1, {Record})", $"select park_record($1, $10, $11, {Record})",
            r.Topic, r.Partition.Value, r.Offset.Value, m.Key, m.Value, names, values, m.Timestamp.UnixTimestampMs);
    }

    private static async Task RetryAsync(NpgsqlDataSource db)
    {
        while (await ProcessAsync(db, $"{Select}retry_parked($1)", "select park_record($1, $2, $3)")) { }
    }

    /// <summary>Forgets old event ids. The interval must exceed the retention of both topic and outbox.</summary>
    private static async Task SweepAsync(NpgsqlDataSource db)
    {
        await using var connection = await db.OpenConnectionAsync();
        await using var sweep = Command(connection, "call sweep_consumer($1, interval '30 days')", Name);
        sweep.CommandTimeout = 0;
        await sweep.ExecuteNonQueryAsync();
    }

    /// <summary>Runs a task at an interval, also after it has failed. An interval of 0 turns it off.</summary>
    private static async Task RepeatAsync(int seconds, Func<Task> task)
    {
        while (seconds > 0)
        {
            await Task.Delay(TimeSpan.FromSeconds(seconds));
            try { await task(); }
            catch (Exception e) { Console.Error.WriteLine(e); }
        }
    }

    /// <summary>
    /// Applies the query's events, and reports whether there were any. It parks an event at its second failure,
    /// whatever the error, and throws if the database refuses that.
    /// </summary>
    private static async Task<bool> ProcessAsync(NpgsqlDataSource db, string query, string park, params object?[] record)
    {
        // A retry has no record. It backs off at once, even in an outage, or it would block the other retries.
        var isRetry = record.Length == 0;
        var failedOnce = new HashSet<Guid>();
        while (true) // a failure rolls back the other events too, so the query runs again
        {
            try
            {
                return await AttemptAsync(db, query, record);
            }
            catch (HandlerException failure) when (isRetry || failure.InnerException is not OutageException)
            {
                var why = failure.Message.Replace('\0', '\ufffd');
                if (!isRetry && failedOnce.Add(failure.Id))
                {
                    Console.Error.WriteLine($"event {failure.Id} is tried again: {why}");
                    continue;
                }
                await using var connection = await db.OpenConnectionAsync(); // the handler's connection may be lost
                await using var parking = Command(connection, park, [Name, .. record, failure.Id, why]);
                await parking.ExecuteNonQueryAsync();
                Console.Error.WriteLine($"event {failure.Id} is parked: {why}");
            }
        }
    }

    /// <summary>Applies the query's events in one transaction, and reports whether there were any.</summary>
    private static async Task<bool> AttemptAsync(NpgsqlDataSource db, string query, object?[] record)
    {
        await using var connection = await db.OpenConnectionAsync(); // closing it rolls back
        var tx = await connection.BeginTransactionAsync();
        var events = new List<Event>();
        await using (var command = Command(connection, query, [Name, .. record]))
        await using (var rows = await command.ExecuteReaderAsync())
        {
            while (await rows.ReadAsync())
            {
                events.Add(new Event(rows.GetString(0), rows.GetGuid(1), rows.GetString(2), rows.GetInt32(3), rows.GetString(4), rows[5] as byte[]));
            }
        }
        foreach (var e in events)
        {
            if (e.Outcome == "apply")
            {
                try
                {
                    await ApplyAsync(connection, e);
                    await using var probe = Command(connection, Probe);
                    await probe.ExecuteNonQueryAsync();
                }
                catch (Exception error)
                {
                    throw new HandlerException(e.Id, error);
                }
            }
            else if (e.Outcome != "duplicate") Console.Error.WriteLine($"event {e.Id}: {e.Outcome}");
        }
        await tx.CommitAsync();
        return events.Count > 0;
    }

    /// <summary>The effect, in the transaction that the connection is in.</summary>
    private static async Task ApplyAsync(NpgsqlConnection connection, Event e)
    {
        // A record without a type header counts as a deposit, the bank's only event. If your writer has several types, throw instead.
        if (e.Type is not ("Deposited" or ""))
        {
            return;
        }
        if (e.SchemaVersion != 1) // the event is parked until a release knows its version
        {
            throw new NotSupportedException($"unknown schema version {e.SchemaVersion} of {e.Type}");
        }
        using var json = JsonDocument.Parse(e.Payload);
        await using var upsert = Command(connection,
            """
            insert into account_view as v (id, balance, events) values ($1, $2, 1)
            on conflict (id) do update
               set balance = v.balance + excluded.balance, events = v.events + 1
            """, e.Aggregate, json.RootElement.GetProperty("amount").GetInt64());
        await upsert.ExecuteNonQueryAsync();
    }

    private static NpgsqlCommand Command(NpgsqlConnection connection, string sql, params object?[] values)
    {
        var command = new NpgsqlCommand(sql, connection);
        foreach (var value in values)
        {
            command.Parameters.Add(new NpgsqlParameter { Value = value ?? DBNull.Value });
        }
        return command;
    }
}
