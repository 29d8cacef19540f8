//! Connects the administrative APIs to the S3 port.

use dulse_s3_gateway::api::admin_api::AdminApi;

use super::{accounts, minio_admin};

pub static ADMIN_API: AdminApi = AdminApi {
    serve_query: |gateway, head, body, origin, entry| {
        Box::pin(accounts::serve(gateway, head, body, origin, entry))
    },
    allows_cors: accounts::allows_cors,
    serve_minio: |gateway, head, body, origin, entry| {
        Box::pin(minio_admin::serve(gateway, head, body, origin, entry))
    },
    has_minio_route: minio_admin::has_route,
};
