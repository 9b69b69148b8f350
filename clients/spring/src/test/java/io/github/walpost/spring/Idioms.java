package io.github.walpost.spring;

import static org.assertj.core.api.Assertions.assertThatExceptionOfType;

import jakarta.persistence.ElementCollection;
import jakarta.persistence.Entity;
import jakarta.persistence.EntityManager;
import jakarta.persistence.Id;
import jakarta.persistence.LockModeType;
import jakarta.persistence.PreUpdate;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import jakarta.transaction.Synchronization;
import java.io.IOException;
import java.lang.annotation.Retention;
import java.lang.annotation.RetentionPolicy;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import org.hibernate.FlushMode;
import org.hibernate.Session;
import org.hibernate.annotations.Filter;
import org.hibernate.annotations.FilterDef;
import org.hibernate.annotations.ParamDef;
import org.springframework.beans.factory.annotation.Autowired;
import org.springframework.context.ApplicationEventPublisher;
import org.springframework.dao.DuplicateKeyException;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.DataSourceUtils;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.transaction.TransactionStatus;
import org.springframework.transaction.annotation.Isolation;
import org.springframework.transaction.annotation.Propagation;
import org.springframework.transaction.annotation.Transactional;
import org.springframework.transaction.event.TransactionPhase;
import org.springframework.transaction.event.TransactionalEventListener;
import org.springframework.transaction.interceptor.TransactionAspectSupport;
import org.springframework.transaction.support.TransactionSynchronization;
import org.springframework.transaction.support.TransactionSynchronizationManager;
import org.springframework.transaction.support.TransactionTemplate;

/** Service methods in the styles of Spring's chapters on transactions and data access, and of Hibernate's on sessions. IdiomsIT runs each public one. */
final class Idioms {
    private Idioms() {}

    /** Marks an idiom whose event is parked. The value is a part of the stored error. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Parked {
        String value();
    }

    /** Marks an idiom whose batch runs again one by one. */
    @Retention(RetentionPolicy.RUNTIME)
    @interface Unbatched {}

    @Entity(name = "Item")
    @Table(name = "item")
    @FilterDef(name = "tenant", defaultCondition = "tenant = :name", parameters = @ParamDef(name = "name", type = String.class))
    @FilterDef(name = "visible", defaultCondition = "not hidden", autoEnabled = true)
    @Filter(name = "tenant")
    @Filter(name = "visible")
    static class Item {
        @Id
        int id;
        @Version
        long version;
        String tenant;
        boolean hidden;
        long amount;
        int updates;
        @ElementCollection
        Set<Integer> tags = new HashSet<>();

        @PreUpdate
        void countUpdate() {
            updates++;
        }
    }

    record Noted(int number) {}

    /** The methods that the idioms call through a proxy, and the record of their callbacks. */
    static class Helpers {
        private final List<String> calls = new ArrayList<>();

        @Autowired
        private JdbcTemplate jdbc;

        List<String> calls() {
            return calls;
        }

        void note(Object text) {
            jdbc.update("insert into notes values (?)", text.toString());
        }

        @Transactional(propagation = Propagation.REQUIRES_NEW, isolation = Isolation.SERIALIZABLE)
        void noteApart(int number) {
            note(number + " " + jdbc.queryForObject("show transaction_isolation", String.class));
        }

        @Transactional(propagation = Propagation.NESTED)
        void noteNested(int number) {
            note(number);
        }

        @Transactional(propagation = Propagation.MANDATORY)
        void noteMandatory(int number) {
            note(number);
        }

        @Transactional(propagation = Propagation.NOT_SUPPORTED)
        long countCommittedNotes(int number) {
            return jdbc.queryForObject("select count(*) from notes where text = ?", Long.class, String.valueOf(number));
        }

        @Transactional(noRollbackFor = ArithmeticException.class)
        void noteAndFail(int number) {
            note(number);
            throw new ArithmeticException();
        }

        @TransactionalEventListener(phase = TransactionPhase.BEFORE_COMMIT)
        void beforeCommit(Noted event) {
            note("before " + event.number());
        }

        @TransactionalEventListener
        void afterCommit(Noted event) {
            calls.add("after " + event.number() + " " + TestService.connect(url()).queryForList("select text from notes order by 1", String.class));
        }

        private String url() {
            return jdbc.execute((Connection connection) -> connection.getMetaData().getURL());
        }
    }

    /** The idioms for a JdbcTransactionManager. */
    @Transactional
    static class WithJdbc {
        @Autowired
        private Helpers helpers;

        @Autowired
        private JdbcTemplate jdbc;

        @Autowired
        private TransactionTemplate template;

        @Autowired
        private ApplicationEventPublisher events;

        /** Follows each idiom, and notes what that has left behind. */
        public void probe(int number) {
            helpers.note(number + " sees " + jdbc.queryForObject("select count(*) from notes", Long.class));
        }

        public void requiresNew(int number) {
            helpers.note(number);
            helpers.noteApart(number);
        }

        public void nested(int number) {
            helpers.noteNested(number);
            assertThatExceptionOfType(DuplicateKeyException.class).isThrownBy(() -> helpers.noteNested(number));
            helpers.note("after " + number);
        }

        public void mandatory(int number) {
            helpers.noteMandatory(number);
        }

        public void notSupported(int number) {
            helpers.note(number);
            helpers.note(number + " outside " + helpers.countCommittedNotes(number));
        }

        public void noRollbackFor(int number) {
            assertThatExceptionOfType(ArithmeticException.class).isThrownBy(() -> helpers.noteAndFail(number));
        }

        public void savepoint(int number) {
            TransactionStatus status = TransactionAspectSupport.currentTransactionStatus();
            helpers.note(number);
            Object savepoint = status.createSavepoint();
            helpers.note("undone " + number);
            status.rollbackToSavepoint(savepoint);
        }

        public void template(int number) {
            template.executeWithoutResult(status -> helpers.note(number));
        }

        public void transactionAwareProxy(int number) throws SQLException {
            helpers.note(number);
            try (Connection connection = new TransactionAwareDataSourceProxy(jdbc.getDataSource()).getConnection()) {
                connection.createStatement().execute("update notes set text = text || ' joined' where text = '" + number + "'");
            }
        }

        @Unbatched
        public void transactionalEvents(int number) {
            events.publishEvent(new Noted(number));
        }

        @Unbatched
        public void boundResource(int number) {
            helpers.note(number + " finds " + TransactionSynchronizationManager.getResource("cart"));
            TransactionSynchronizationManager.bindSynchronizedResource("cart", number);
        }

        @Unbatched
        public void temporaryTable(int number) {
            jdbc.execute("create temporary table scratch on commit drop as select " + number + " as number");
            helpers.note(jdbc.queryForList("table scratch", Integer.class));
        }

        @Parked("rollback-only")
        public void rollbackOnly(int number) {
            helpers.note(number);
            TransactionAspectSupport.currentTransactionStatus().setRollbackOnly();
        }

        @Parked("IOException")
        public void checkedException(int number) throws IOException {
            helpers.note(number);
            throw new IOException();
        }

        @Parked("WithJdbc.serializable")
        @Transactional(isolation = Isolation.SERIALIZABLE)
        public void serializable(int number) {
            helpers.note(number + " " + jdbc.queryForObject("show transaction_isolation", String.class));
        }

        @Parked("must not commit")
        public void commitInSql(int number) {
            helpers.note(number);
            jdbc.execute("commit");
            helpers.note(number + " later");
        }

        @Parked("must not commit")
        public void commitOnTheConnection(int number) throws SQLException {
            helpers.note(number);
            DataSourceUtils.getConnection(jdbc.getDataSource()).commit();
            helpers.note(number + " later");
        }

        @Parked("ISOLATION LEVEL")
        public void isolationInSql(int number) {
            jdbc.execute("set transaction isolation level repeatable read");
            helpers.note(number);
        }
    }

    /** The idioms for a JpaTransactionManager. The items 1 and 2 belong to two tenants, and item 3 is hidden. */
    @Transactional
    static class WithHibernate {
        @Autowired
        private Helpers helpers;

        @Autowired
        private EntityManager entities;

        private Session session() {
            return entities.unwrap(Session.class);
        }

        private Item first() {
            return entities.find(Item.class, 1);
        }

        private void noteSum(int number) {
            helpers.note(number + " sums " + entities.createQuery("select sum(amount) from Item", Long.class).getSingleResult());
        }

        /** Follows each idiom, and notes what that has left behind. */
        public void probe(int number) {
            first().amount += 10;
            noteSum(number);
        }

        public void dirtyChecking(int number) {
            first().amount++;
        }

        public void lazyCollection(int number) {
            first().tags.add(number);
            helpers.note(first().tags.size());
        }

        public void bulkUpdate(int number) {
            Item item = first();
            entities.createQuery("update Item set amount = amount * 2").executeUpdate();
            helpers.note(number + " still has " + item.amount);
        }

        public void detachAndMerge(int number) {
            Item item = first();
            entities.detach(item);
            item.amount += 5;
            entities.merge(item);
        }

        public void readOnlyEntity(int number) {
            session().setReadOnly(first(), true);
            first().amount = 0;
        }

        public void pessimisticLock(int number) {
            entities.find(Item.class, 1, LockModeType.PESSIMISTIC_FORCE_INCREMENT).amount++;
        }

        public void enabledFilter(int number) {
            session().enableFilter("tenant").setParameter("name", "b");
            noteSum(number);
        }

        @Unbatched
        public void disabledFilter(int number) {
            session().disableFilter("visible");
            noteSum(number);
        }

        @Unbatched
        public void optimisticLock(int number) {
            entities.find(Item.class, 1, LockModeType.OPTIMISTIC_FORCE_INCREMENT);
        }

        @Unbatched
        public void readOnlySession(int number) {
            session().setDefaultReadOnly(true);
            first().amount = 0;
        }

        @Unbatched
        public void flushAtCommit(int number) {
            session().setHibernateFlushMode(FlushMode.COMMIT);
            first().amount++;
            noteSum(number);
        }

        @Unbatched
        public void manualFlush(int number) {
            session().setHibernateFlushMode(FlushMode.MANUAL);
            first().amount++;
            entities.flush();
            first().amount = 0;
        }

        @Unbatched
        public void changeBeforeCommit(int number) {
            Item item = first();
            item.amount++;
            TransactionSynchronizationManager.registerSynchronization(new TransactionSynchronization() {
                @Override
                public void beforeCommit(boolean readOnly) {
                    item.amount *= 2;
                }
            });
        }

        @Unbatched
        public void hibernatesSynchronization(int number) {
            first().amount++;
            ((Session) entities.getDelegate()).getTransaction().registerSynchronization(new Synchronization() {
                @Override
                public void beforeCompletion() {
                    helpers.note(number + " ends with " + first().amount);
                }

                @Override
                public void afterCompletion(int status) {
                    if (status == jakarta.transaction.Status.STATUS_COMMITTED) {
                        helpers.calls().add("committed " + number);
                    }
                }
            });
        }
    }
}
