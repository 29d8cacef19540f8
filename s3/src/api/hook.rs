//! Connects the administrative APIs to the S3 port.

use super::{accounts, admin_api::AdminApi, minio_admin};

/// A static, because a constant's closures would be compiled in the crate that uses it.
pub(crate) static ADMIN_API: AdminApi = AdminApi {
    serve_query: |gateway, head, body, origin, entry| {
        Box::pin(accounts::serve(gateway, head, body, origin, entry))
    },
    is_open_to_pages: accounts::is_open_to_pages,
    serve_minio: |gateway, head, body, origin, entry| {
        Box::pin(minio_admin::serve(gateway, head, body, origin, entry))
    },
    has_minio_route: minio_admin::has_route,
};
