package io.github.walpost.spring;

import java.util.ArrayList;
import java.util.Collections;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.UUID;
import java.util.WeakHashMap;
import java.util.function.Supplier;
import org.springframework.beans.factory.SmartInitializingSingleton;
import org.springframework.transaction.IllegalTransactionStateException;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;
import org.springframework.util.function.SingletonSupplier;
import tools.jackson.databind.json.JsonMapper;

/** Writes events to the outbox table, in the caller's transaction. */
public class Outbox implements SmartInitializingSingleton {
    /** Identifies an event object without keeping its payload in memory. */
    private record Identity(UUID id, int object) {
        Identity(OutboxEvent event) {
            this(event.id(), System.identityHashCode(event));
        }
    }

    /** The database is looked up late, because an entity listener gets this bean before JPA's transaction manager exists. */
    private final SingletonSupplier<Database> database;
    private final SingletonSupplier<OutboxTable> table;
    private final JsonMapper json;
    private final Tracing tracing;
    /** The events that each transaction has written. The key is the holder of its connection, which Spring creates for each transaction. */
    private final Map<Object, Set<Identity>> written = Collections.synchronizedMap(new WeakHashMap<>());

    Outbox(Supplier<Database> database, String table, JsonMapper json, Tracing tracing) {
        this.database = SingletonSupplier.of(database);
        this.table = SingletonSupplier.of(() -> OutboxTable.inspect(this.database.obtain().jdbc(), table));
        this.json = json;
        this.tracing = tracing;
    }

    /** Fails the application's start if the settings name no database. */
    @Override
    public void afterSingletonsInstantiated() {
        database.obtain();
    }

    /** Writes an event without a version, as {@link #emit(OutboxEvent)} does. */
    public UUID emit(String aggregateType, Object aggregateId, String type, Object payload) {
        return emit(OutboxEvent.of(aggregateType, aggregateId, type, payload));
    }

    /**
     * Flushes JPA's changes, writes the event, and returns its id. If the write fails, the transaction can only roll back.
     * In an entity callback it does not flush. A transaction writes one event object only once.
     *
     * @throws IllegalTransactionStateException if no transaction is open on the outbox's database
     */
    public UUID emit(OutboxEvent event) {
        return emitAll(List.of(event)).get(0);
    }

    /**
     * Writes events in their order as {@link #emit(OutboxEvent)} does, and returns their ids. It flushes once and sends one JDBC batch.
     * Use it for an import, because each flush checks all of the transaction's entities.
     */
    public List<UUID> emitAll(List<OutboxEvent> events) {
        if (!TransactionSynchronizationManager.isSynchronizationActive() || isInAfterCommit()) {
            throw new IllegalTransactionStateException("emit needs an open transaction. Call it in the @Transactional method that changes the aggregate");
        }
        Jpa jpa = database.obtain().jpa();
        TransactionTemplate transaction = new TransactionTemplate(database.obtain().manager());
        transaction.setPropagationBehavior(TransactionTemplate.PROPAGATION_MANDATORY);
        transaction.executeWithoutResult(status -> {
            // Both branches lock the aggregate's row before its event is inserted.
            if (jpa != null && jpa.isInCallback()) {
                jpa.sendBatchedStatements();
            } else {
                status.flush();
            }
            insert(events);
        });
        return events.stream().map(OutboxEvent::id).toList();
    }

    private void insert(List<OutboxEvent> events) {
        OutboxTable target = table();
        Map<String, String> trace = tracing.currentFields();
        Set<Identity> earlier = written.computeIfAbsent(TransactionSynchronizationManager.getResource(database.obtain().dataSource()), key -> new HashSet<>());
        List<Object[]> rows = new ArrayList<>();
        for (OutboxEvent event : events) {
            Object[] row = target.toRow(event, event.encodePayload(json), trace);
            if (earlier.contains(new Identity(event))) {
                target.insert(rows);
                rows.clear();
                target.insertAgain(row);
            } else {
                rows.add(row);
            }
        }
        target.insert(rows);
        events.forEach(event -> earlier.add(new Identity(event)));
    }

    /** Reports whether the caller is an afterCommit callback of the current transaction, which Spring still shows as active. */
    private static boolean isInAfterCommit() {
        List<TransactionSynchronization> callbacks = TransactionSynchronizationManager.getSynchronizations();
        return !callbacks.isEmpty() && StackWalker.getInstance(StackWalker.Option.RETAIN_CLASS_REFERENCE).walk(frames -> frames.anyMatch(
                frame -> frame.getMethodName().equals("afterCommit") && callbacks.stream().anyMatch(frame.getDeclaringClass()::isInstance)));
    }

    OutboxTable table() {
        return table.obtain();
    }
}
