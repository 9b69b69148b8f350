package io.github.walpost.spring;

import java.lang.annotation.Documented;
import java.lang.annotation.ElementType;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.lang.annotation.Target;

/**
 * Marks a bean's method as the handler of an event type.
 *
 * <p>The method runs in the transaction that records the event as applied, so its database changes take effect once.
 * If it throws, they are rolled back; after two or three attempts, the event is parked and retried later. It must be synchronous and return {@code void}.
 * It may take an {@link OutboxMessage}, and one other parameter for the payload: a {@code byte[]}, or a type to decode from JSON.
 *
 * <p>The attributes may have <code>${…}</code> placeholders and <code>#{…}</code> expressions.
 */
@Documented
@Target(ElementType.METHOD)
@Retention(RetentionPolicy.RUNTIME)
public @interface OutboxListener {
    /** The event types. The empty string matches records without a type. */
    String[] value();

    /** The aggregate type to which the method is limited. For that type, it replaces the methods without a limit. */
    String aggregateType() default "";

    /** The schema versions that the method can read. An event is parked if its type has no method for its version. */
    int[] schemaVersions() default 1;

    /** The consumer's key in {@code walpost.consumers}, which is needed only if there are several. */
    String consumer() default "";
}
