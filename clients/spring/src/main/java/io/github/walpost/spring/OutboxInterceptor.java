package io.github.walpost.spring;

/**
 * A bean that runs around the transaction of each event that has a listener, in all consumers and in retries too.
 * It can set what must be known before a transaction begins, such as the tenant. Several beans nest in their {@code @Order}.
 */
@FunctionalInterface
public interface OutboxInterceptor {
    /**
     * Calls {@code proceed} on this thread and outside any transaction. The event fails if this method throws,
     * does not proceed, or catches the exception of {@code proceed}.
     *
     * @param proceed begins the transaction, calls the listener, and commits
     */
    void intercept(OutboxMessage event, Runnable proceed) throws Exception;
}
