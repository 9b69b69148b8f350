package io.github.walpost.spring;

import java.sql.SQLException;
import java.util.List;
import javax.sql.DataSource;
import org.jspecify.annotations.Nullable;
import org.springframework.beans.BeanWrapper;
import org.springframework.beans.PropertyAccessorFactory;
import org.springframework.beans.factory.BeanFactory;
import org.springframework.jdbc.core.JdbcTemplate;
import org.springframework.jdbc.datasource.ShardingKeyDataSourceAdapter;
import org.springframework.jdbc.datasource.TransactionAwareDataSourceProxy;
import org.springframework.jdbc.datasource.lookup.AbstractRoutingDataSource;
import org.springframework.transaction.PlatformTransactionManager;
import org.springframework.util.Assert;
import org.springframework.util.ClassUtils;

/** A transaction manager, and a template whose statements run in its transactions. */
record Database(PlatformTransactionManager manager, JdbcTemplate jdbc, @Nullable Jpa jpa) {
    private static final boolean JPA = ClassUtils.isPresent("org.springframework.orm.jpa.EntityManagerHolder", Database.class.getClassLoader())
            && ClassUtils.isPresent("jakarta.persistence.EntityManager", Database.class.getClassLoader());
    /** Spring's data sources that choose a connection by the state of the calling thread. */
    private static final List<Class<?>> ROUTERS = List.of(AbstractRoutingDataSource.class, ShardingKeyDataSourceAdapter.class);

    /** Finds the named beans. One name is enough, and without any, the only transaction manager with a data source or else the primary one decides. */
    static Database find(BeanFactory beans, @Nullable String dataSourceName, @Nullable String managerName) {
        List<PlatformTransactionManager> managers;
        if (managerName != null) {
            managers = List.of(beans.getBean(managerName, PlatformTransactionManager.class));
        } else {
            managers = beans.getBeanProvider(PlatformTransactionManager.class).stream().filter(manager -> dataSourceOf(manager) != null).toList();
            if (dataSourceName == null && managers.size() != 1) {
                managers = List.of(beans.getBean(PlatformTransactionManager.class));
            }
        }
        if (dataSourceName != null) {
            DataSource named = beans.getBean(dataSourceName, DataSource.class);
            DataSource wanted = named instanceof TransactionAwareDataSourceProxy proxy ? proxy.getTargetDataSource() : named;
            managers = managers.stream().filter(manager -> dataSourceOf(manager) == wanted).toList();
        }
        Assert.state(managers.size() == 1, () -> "Set walpost's transaction-manager to the bean that your repositories use for " + dataSourceName);
        DataSource dataSource = dataSourceOf(managers.get(0));
        Assert.state(dataSource != null, "Set walpost's transaction-manager to the JdbcTransactionManager or JpaTransactionManager of your repositories");
        return new Database(managers.get(0), new JdbcTemplate(dataSource), JPA ? Jpa.of(managers.get(0)) : null);
    }

    /** Returns a name as a quoted SQL identifier. */
    static String quote(String name) {
        return '"' + name.replace("\"", "\"\"") + '"';
    }

    DataSource dataSource() {
        return jdbc.getDataSource();
    }

    /** Returns the name of what chooses a tenant when a transaction begins, or null if nothing is known to. */
    @Nullable String findTenantChooser() {
        if (jpa != null && jpa.hasTenantResolver()) {
            return "Hibernate's tenant resolver";
        }
        return ROUTERS.stream().filter(this::wraps).map(type -> "The " + type.getSimpleName()).findFirst().orElse(null);
    }

    private boolean wraps(Class<?> type) {
        try {
            return dataSource().isWrapperFor(type);
        } catch (SQLException e) {
            return type.isInstance(dataSource()); // some pools do not implement that method
        }
    }

    /** Detaches JPA's entities, so that the transaction's next listener reads them from the database. */
    void clearEntities() {
        if (jpa != null) {
            jpa.clear();
        }
    }

    /** Returns the manager's data source. The managers for JDBC and JPA have this property, but no common interface. */
    private static @Nullable DataSource dataSourceOf(PlatformTransactionManager manager) {
        BeanWrapper properties = PropertyAccessorFactory.forBeanPropertyAccess(manager);
        return properties.isReadableProperty("dataSource") ? (DataSource) properties.getPropertyValue("dataSource") : null;
    }
}
